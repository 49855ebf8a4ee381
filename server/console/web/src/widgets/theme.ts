// The color theme, which follows the system unless the user has chosen one.
import { createContext } from "preact";
import { useEffect, useState } from "preact/hooks";

const STORED = "flotilla-theme";
const systemDark = matchMedia("(prefers-color-scheme: dark)");

/** "light" or "dark". A canvas depends on it to be drawn again. */
export const Theme = createContext("light");

export const themeColor = (name: string) =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

const systemTheme = () => (systemDark.matches ? "dark" : "light");

function applyTheme(): string {
  const theme = localStorage.getItem(STORED) ?? systemTheme();
  document.documentElement.dataset.theme = theme;
  return theme;
}

/** Returns the theme, and the function that switches to the other one. */
export function useTheme(): [string, () => void] {
  const [theme, setTheme] = useState(applyTheme);
  useEffect(() => {
    const update = () => setTheme(applyTheme());
    systemDark.addEventListener("change", update);
    return () => systemDark.removeEventListener("change", update);
  }, []);
  function toggle() {
    const other = theme === "dark" ? "light" : "dark";
    if (other === systemTheme()) localStorage.removeItem(STORED);
    else localStorage.setItem(STORED, other);
    setTheme(applyTheme());
  }
  return [theme, toggle];
}
