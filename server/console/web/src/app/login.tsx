import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { logIn } from "../api/http";
import { Failure } from "../widgets/basics";

export function Login() {
  const user = useRef<HTMLInputElement>(null);
  const password = useRef<HTMLInputElement>(null);
  const [error, setError] = useState("");
  const [busy, setBusy] = useState(false);
  useLayoutEffect(() => user.current?.focus(), []);

  async function submit(event: Event) {
    event.preventDefault();
    if (busy) return;
    setBusy(true);
    setError("");
    try {
      await logIn(user.current!.value, password.current!.value);
    } catch (failure) {
      setError((failure as Error).message);
      password.current?.select();
    }
    setBusy(false);
  }

  return (
    <main class="gate">
      <form class="card" onSubmit={submit}>
        <h1 class="brand">
          <img src="icon.svg" alt="" /> Log in to Flotilla
        </h1>
        <label>
          User
          <input ref={user} name="user" autocomplete="username" autocapitalize="off" required />
        </label>
        <label>
          Password
          <input ref={password} name="password" type="password" autocomplete="current-password" />
        </label>
        {error && <Failure message={error} />}
        <button class="primary" aria-disabled={busy}>
          Log in
        </button>
      </form>
    </main>
  );
}
