import { useEffect, useState } from "preact/hooks";
import type { ApiError } from "./http";

interface Outcome<T> {
  data?: T;
  error?: ApiError;
}

/** Runs `request` whenever `inputs` change. The last outcome stays until the next one arrives. */
export function useRequest<T>(request: () => Promise<T>, inputs: unknown[]): Outcome<T> {
  const [outcome, setOutcome] = useState<Outcome<T>>({});
  useEffect(() => {
    let current = true;
    request().then(
      (data) => current && setOutcome({ data }),
      (error) => current && setOutcome({ error }),
    );
    return () => {
      current = false;
    };
  }, inputs);
  return outcome;
}
