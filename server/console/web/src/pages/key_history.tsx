// The stored versions of one key, newest first.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { listVersions, type Version } from "../api/keys";
import { useRequest } from "../api/use_request";
import { type Bytes, display, displayLines, hex } from "../model/bytes";
import { dateTime, size, timestampMs } from "../model/format";
import { Badge, Card, Empty, Failure, Loading, Step } from "../widgets/basics";
import { setQuery } from "../widgets/route";

function VersionRow({ version, asHex }: { version: Version; asHex: boolean }) {
  const { kind, value_bytes: bytes, expires_ms, transaction } = version;
  const value = atob(version.value ?? "");
  const facts = [
    `version ${version.version}`,
    kind === "put" && bytes !== undefined && size(bytes),
    value.length < (bytes ?? 0) && `the first ${size(value.length)} are shown`,
    transaction !== "0" && `transaction ${transaction}`,
    expires_ms > 0 && `expires ${dateTime(expires_ms)}`,
  ];
  return (
    <article class="version">
      <Badge tone={kind === "put" ? "notice" : "muted"} label={kind} />{" "}
      <b>{dateTime(timestampMs(version.version))}</b>
      <small>{facts.filter(Boolean).join(" · ")}</small>
      {value && <pre>{asHex ? hex(value, " ").trim() : displayLines(value)}</pre>}
    </article>
  );
}

const close = () => setQuery({ key: "" });

export function KeyHistory({ keyspace, name }: { keyspace: string; name: Bytes }) {
  // The last version of each page before the current one.
  const [bounds, setBounds] = useState<string[]>([]);
  const [asHex, setHex] = useState(false);
  const before = bounds.at(-1);
  const { data, error } = useRequest(() => listVersions(keyspace, name, before), [before]);
  const last = data?.more ? data.versions.at(-1)?.version : undefined;

  // The panel takes the focus from the key's link, and gives it back when it closes.
  const panel = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    const element = panel.current!;
    if (opener?.matches("a")) element.focus();
    return () => {
      if (element.contains(document.activeElement)) opener?.focus();
    };
  }, []);

  const controls = (
    <>
      <button aria-pressed={asHex} onClick={() => setHex(!asHex)}>
        Hex
      </button>
      <button onClick={close}>Close</button>
    </>
  );
  return (
    <div ref={panel} class="history" tabIndex={-1} onKeyDown={(e) => e.key === "Escape" && close()}>
      <Card title="History" aside={controls}>
        <h3>{display(name)}</h3>
        {error && <Failure message={error.message} />}
        {!error && !data && <Loading />}
        {data?.versions.length === 0 && <Empty>This key has no stored version.</Empty>}
        {data?.versions.map((one) => (
          <VersionRow key={one.version} version={one} asHex={asHex} />
        ))}
        {(before ?? last) && (
          <footer>
            <Step action={!!before && (() => setBounds(bounds.slice(0, -1)))}>Newer</Step>
            <Step action={!!last && last !== before && (() => setBounds([...bounds, last]))}>
              Older
            </Step>
          </footer>
        )}
      </Card>
    </div>
  );
}
