import type { Cluster } from "../api/use_cluster";
import type { Query } from "../widgets/route";

/** What every page that shows the cluster's state receives. */
export interface PageProps {
  cluster: Cluster;
  query: Query;
}
