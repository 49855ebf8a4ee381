import { useLayoutEffect } from "preact/hooks";

/** Runs the action of a key that is pressed without a modifier, outside of form fields. */
export function useShortcuts(actions: Record<string, () => void>) {
  useLayoutEffect(() => {
    function press(event: KeyboardEvent) {
      if (event.ctrlKey || event.metaKey || event.altKey) return;
      if ((event.target as Element).matches("input, select")) {
        if (event.key === "Escape") document.querySelector("main")?.focus();
        return;
      }
      const action = actions[event.key];
      if (!action) return;
      event.preventDefault();
      action();
    }
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  });
}
