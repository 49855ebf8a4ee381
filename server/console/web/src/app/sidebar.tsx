import { useContext } from "preact/hooks";
import { hasToken, logOut, type Session } from "../api/http";
import { visible } from "../model/bytes";
import { link } from "../widgets/route";
import { Theme } from "../widgets/theme";
import type { Page } from "./pages";

interface Props {
  session: Session;
  pages: Page[];
  current: Page;
  toggleTheme: () => void;
}

export function Sidebar({ session, pages, current, toggleTheme }: Props) {
  const theme = useContext(Theme);
  return (
    <aside class="sidebar">
      <div class="brand">
        <img src="icon.svg" alt="" /> Flotilla
      </div>
      <nav>
        {pages.map(({ name, title }, index) => (
          <a key={name} href={link(name)} aria-current={name === current.name && "page"}>
            <span>{title}</span> <kbd aria-hidden="true">{index + 1}</kbd>
          </a>
        ))}
      </nav>
      <button onClick={toggleTheme}>
        {theme === "dark" ? "Light" : "Dark"} theme <kbd aria-hidden="true">t</kbd>
      </button>
      {hasToken() && <button onClick={logOut}>Log out</button>}
      <small>
        {session.authentication ? `User ${visible(session.user)}` : "Authentication is off"}
      </small>
    </aside>
  );
}
