// The pages, in the order of the navigation.
import type { ComponentType } from "preact";
import type { Session } from "../api/http";
import { Backups } from "../pages/backups";
import { Jobs } from "../pages/jobs";
import { Load } from "../pages/load";
import { Nodes } from "../pages/nodes";
import { Overview } from "../pages/overview";
import type { PageProps } from "../pages/props";
import { Shards } from "../pages/shards";
import { Tenants } from "../pages/tenants";
import { Transactions } from "../pages/transactions";

export interface Page {
  name: string;
  title: string;
  /** Absent for the key browser, which does not show the cluster's state. */
  View?: ComponentType<PageProps>;
  needsShards?: boolean;
}

const KEYS: Page = { name: "keys", title: "Keys" };

export function pagesFor(session: Session): [Page, ...Page[]] {
  if (!session.monitor) return [KEYS];
  return [
    { name: "overview", title: "Overview", View: Overview },
    { name: "nodes", title: "Nodes", View: Nodes },
    { name: "shards", title: "Shards", View: Shards, needsShards: true },
    { name: "load", title: "Heat map", View: Load, needsShards: true },
    { name: "transactions", title: "Transactions", View: Transactions },
    { name: "jobs", title: "Jobs", View: Jobs },
    { name: "backups", title: "Backups", View: Backups },
    KEYS,
    { name: "tenants", title: "Tenants", View: Tenants },
  ];
}
