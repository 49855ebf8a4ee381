// The frame around the pages: navigation, the cluster's health, and how fresh the data is.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Session } from "../api/http";
import { type Polled, useCluster } from "../api/use_cluster";
import { health, type Status } from "../model/cluster";
import { clock } from "../model/format";
import { Keys } from "../pages/keys";
import { Badge, Failure, Loading } from "../widgets/basics";
import { link, useRoute } from "../widgets/route";
import { pagesFor } from "./pages";
import { useShortcuts } from "./shortcuts";
import { Sidebar } from "./sidebar";

function statusOf({ cluster, error }: Polled, paused: boolean): Status | undefined {
  if (paused) return { tone: "muted", label: "Paused" };
  if (error) return { tone: "critical", label: "No current data" };
  return cluster && health(cluster);
}

function outage({ cluster, error }: Polled): string {
  const age = cluster ? ` The data below is from ${clock(cluster.snapshot.time_ms)} UTC.` : "";
  return `Cannot update: ${error}.${age} Retrying; every other node serves this console too.`;
}

interface Props {
  session: Session;
  reloadSession: () => void;
  toggleTheme: () => void;
}

export function Shell({ session, reloadSession, toggleTheme }: Props) {
  const route = useRoute();
  const pages = pagesFor(session);
  const page = pages.find(({ name }) => name === route.page) ?? pages[0];
  const [paused, setPaused] = useState(false);
  const demand = page.needsShards ? "shards" : "summary";
  const polled = useCluster(page.View && !paused ? demand : "nothing");
  const { cluster, error } = polled;
  const status = page.View && statusOf(polled, paused);
  const main = useRef<HTMLElement>(null);

  useLayoutEffect(() => {
    setPaused(false);
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
    // The session lists the keyspaces, which may have changed.
    if (!page.View) reloadSession();
  }, [page.name]);

  useEffect(() => {
    document.title = `${page.title} · Flotilla`;
  }, [page.name]);

  useShortcuts({
    ...Object.fromEntries(pages.map(({ name }, at) => [at + 1, () => location.assign(link(name))])),
    t: toggleTheme,
    p: () => setPaused(!paused),
    "/": () => {
      const field = main.current?.querySelector("input");
      field?.focus();
      field?.select();
    },
  });

  return (
    <div class="shell">
      <Sidebar session={session} pages={pages} current={page} toggleTheme={toggleTheme} />
      <main ref={main} tabIndex={-1}>
        <header>
          <h1>{page.title}</h1>
          <span role="status">{status && <Badge {...status} />}</span>
          {cluster && page.View && (
            <div class="updated">
              <span class="quiet">
                From node {cluster.snapshot.collector_id} at {clock(cluster.snapshot.time_ms)} UTC
              </span>
              <button onClick={() => setPaused(!paused)}>
                {paused ? "Resume" : "Pause"} <kbd aria-hidden="true">p</kbd>
              </button>
            </div>
          )}
        </header>
        {page.View && error && <Failure message={outage(polled)} />}
        <div class={page.View && error ? "page stale" : "page"}>
          {!page.View && <Keys session={session} query={route.query} />}
          {page.View && cluster && <page.View cluster={cluster} query={route.query} />}
          {page.View && !cluster && !error && <Loading />}
        </div>
      </main>
    </div>
  );
}
