// The small elements that all pages share.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { KeyReference } from "../api/messages";
import { displayBase64, visible } from "../model/bytes";
import type { Status } from "../model/cluster";
import { link } from "./route";

interface Parent {
  children?: ComponentChildren;
}

export function Card(props: Parent & { title: string; aside?: ComponentChildren }) {
  return (
    <section class="card" aria-label={props.title}>
      <header>
        <h2>{props.title}</h2>
        <div class="aside">{props.aside}</div>
      </header>
      {props.children}
    </section>
  );
}

export const Badge = ({ tone, label }: Status) => <span class={`badge ${tone}`}>{label}</span>;

export const Empty = ({ children }: Parent) => <p class="empty">{children}</p>;

export const Loading = () => <p class="empty loading">Loading…</p>;

export const Failure = ({ message }: { message: string }) => (
  <p class="banner critical" role="alert">
    {visible(message)}
  </p>
);

/** Escaped user data on one line. The tooltip has what does not fit. */
export const Data = ({ text }: { text: string }) => (
  <span class="data" title={text}>
    {text}
  </span>
);

export function KeyLink({ to }: { to: KeyReference }) {
  if (!to.key) return <span class="quiet">(hidden)</span>;
  const key = displayBase64(to.key);
  return (
    <a href={link("keys", { keyspace: to.keyspace, prefix: key, key })}>
      <Data text={key} />
    </a>
  );
}

export const Meter = ({ share }: { share: number }) => (
  <span class="meter" aria-hidden="true">
    <span style={{ width: `${Math.round(Math.min(1, share) * 100)}%` }} />
  </span>
);

export function Command({ text }: { text: string }) {
  const [label, setLabel] = useState("Copy");
  const copy = () =>
    navigator.clipboard.writeText(text).then(
      () => setLabel("Copied"),
      () => setLabel("Not allowed"),
    );
  return (
    <div class="command">
      <code>{text}</code>
      {isSecureContext && (
        <button onClick={copy} onBlur={() => setLabel("Copy")}>
          {label}
        </button>
      )}
    </div>
  );
}

/** Unlike `disabled`, an absent `action` leaves the keyboard's focus on the button. */
export const Step = ({ action, children }: Parent & { action?: (() => void) | false }) => (
  <button type="button" aria-disabled={!action} onClick={action || undefined}>
    {children}
  </button>
);
