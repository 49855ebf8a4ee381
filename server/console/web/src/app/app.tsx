// Loads the session, and shows the login form or the console.
import { useEffect, useState } from "preact/hooks";
import { ACCESS_CHANGED, get, hasToken, type Session } from "../api/http";
import { useRequest } from "../api/use_request";
import { Failure, Loading } from "../widgets/basics";
import { Theme, useTheme } from "../widgets/theme";
import { Login } from "./login";
import { Shell } from "./shell";

const RETRY_MS = 2000;

function useSession() {
  const [loads, setLoads] = useState(0);
  const reload = () => setLoads((previous) => previous + 1);
  const { data, error } = useRequest(
    async () => ({ byToken: hasToken(), session: await get<Session>("session") }),
    [loads],
  );
  useEffect(() => {
    addEventListener(ACCESS_CHANGED, reload);
    return () => removeEventListener(ACCESS_CHANGED, reload);
  }, []);
  useEffect(() => {
    if (!error || error.status === 401) return;
    const timer = setTimeout(reload, RETRY_MS);
    return () => clearTimeout(timer);
  }, [error]);

  // The session outlasts an outage of the node, but not a logout.
  const [previous, setPrevious] = useState(data);
  const last = data || error?.status === 401 ? data : previous;
  if (last !== previous) setPrevious(last);
  const session = last?.byToken === hasToken() ? last.session : undefined;
  return { session, error, reload };
}

export function App() {
  const [theme, toggleTheme] = useTheme();
  const { session, error, reload } = useSession();
  if (error?.status === 401) return <Login />;
  if (!session) {
    return <main class="gate">{error ? <Failure message={error.message} /> : <Loading />}</main>;
  }
  return (
    <Theme.Provider value={theme}>
      <Shell
        key={session.user}
        session={session}
        reloadSession={reload}
        toggleTheme={toggleTheme}
      />
    </Theme.Provider>
  );
}
