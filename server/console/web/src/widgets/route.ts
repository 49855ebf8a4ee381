// The page and its filters live in the URL's fragment, such as "#/shards?node=2", so that every
// view has a link and the browser's history works.
import { useLayoutEffect, useState } from "preact/hooks";

export type Query = Record<string, string | undefined>;

export function link(page: string, query: Query = {}): string {
  const given = Object.entries(query).filter((entry): entry is [string, string] => !!entry[1]);
  return given.length > 0 ? `#/${page}?${new URLSearchParams(given)}` : `#/${page}`;
}

function currentRoute(): { page: string; query: Query } {
  const [, page = "", query] = /^#\/([^?]*)(.*)/.exec(location.hash) ?? [];
  return { page, query: Object.fromEntries(new URLSearchParams(query)) };
}

/** Changes filters of the current page, without a new entry in the browser's history. */
export function setQuery(changes: Query) {
  const { page, query } = currentRoute();
  location.replace(link(page, { ...query, ...changes }));
}

export function useRoute() {
  const [route, setRoute] = useState(currentRoute);
  useLayoutEffect(() => {
    const update = () => setRoute(currentRoute());
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}
