// The requests of the key browser.
import { type Bytes, hex } from "../model/bytes";
import { get } from "./http";
import type { Base64, Int64 } from "./messages";

export interface Stored {
  version: Int64;
  expires_ms: number;
  /** The beginning of the value. Both fields are absent if the node hides values. */
  value?: Base64;
  value_bytes?: number;
}

export interface KeyPage {
  rows: (Stored & { key: Base64 })[];
  next?: Base64;
}

export interface Version extends Stored {
  kind: "put" | "deleted" | "expired";
  transaction: Int64;
}

const EMPTY_PAGES_MAX = 20;

/** Skips the empty pages that empty shards and unreadable ranges produce. */
export async function listKeys(keyspace: string, prefix: Bytes, start: Bytes): Promise<KeyPage> {
  for (let skipped = 0; ; skipped++) {
    const page = await get<KeyPage>("keys", { keyspace, prefix: hex(prefix), start: hex(start) });
    if (page.rows.length > 0 || !page.next || skipped === EMPTY_PAGES_MAX) return page;
    start = atob(page.next);
  }
}

export function listVersions(keyspace: string, key: Bytes, before?: Int64) {
  const query = { keyspace, key: hex(key), ...(before ? { before } : {}) };
  return get<{ versions: Version[]; more: boolean }>("history", query);
}
