// Requests to the serving node, and the login token. URLs are relative, so that a proxy may add a
// path prefix.
import { utf8 } from "../model/bytes";
import type { Base64 } from "./messages";

export interface Session {
  authentication: boolean;
  user: string;
  monitor: boolean;
  values: boolean;
  keyspaces: { name: string; start: Base64 }[];
}

/** `status` is the HTTP status, or 0 if there was no response. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** The event on `window` that says that the session has ended or has lost a permission. */
export const ACCESS_CHANGED = "flotilla-access-changed";

const TOKEN = `flotilla-token:${location.pathname}`;
const TIMEOUT_MS = 8000;

async function request<T>(method: string, path: string, authorization?: string): Promise<T> {
  const response = await fetch(`api/${path}`, {
    method,
    headers: authorization ? { authorization } : {},
    cache: "no-store",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => {
    throw new ApiError(0, `${location.host} does not respond`);
  });
  const body = await response.json().catch(() => undefined);
  if (response.ok && body) return body;
  throw new ApiError(response.status, body?.error ?? `invalid response (HTTP ${response.status})`);
}

export async function get<T>(path: string, query: Record<string, string> = {}): Promise<T> {
  const token = sessionStorage.getItem(TOKEN);
  try {
    const authorization = token ? `Bearer ${token}` : undefined;
    return await request<T>("GET", `${path}?${new URLSearchParams(query)}`, authorization);
  } catch (error) {
    const { status } = error as ApiError;
    const rejected = status === 401 && token !== null && token === sessionStorage.getItem(TOKEN);
    if (rejected) logOut();
    else if ((status === 401 || status === 403) && path !== "session") announceChange();
    throw error;
  }
}

function announceChange() {
  dispatchEvent(new Event(ACCESS_CHANGED));
}

export async function logIn(user: string, password: string) {
  const basic = `Basic ${btoa(utf8(`${user}:${password}`))}`;
  const { token } = await request<{ token: string }>("POST", "login", basic);
  sessionStorage.setItem(TOKEN, token);
  announceChange();
}

export function logOut() {
  sessionStorage.removeItem(TOKEN);
  announceChange();
}

export const hasToken = () => sessionStorage.getItem(TOKEN) !== null;
