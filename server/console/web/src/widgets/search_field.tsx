import { useLayoutEffect, useRef } from "preact/hooks";

interface Props {
  label: string;
  /** The submitted text. A poll that renders the page again leaves the user's typing alone. */
  value: string;
  placeholder: string;
  onSearch: (text: string) => void;
}

export function SearchField({ label, value, placeholder, onSearch }: Props) {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    input.current!.value = value;
  }, [value]);
  function submit(event: Event) {
    event.preventDefault();
    onSearch(input.current!.value);
  }
  return (
    <form role="search" onSubmit={submit}>
      <label>
        {label}
        <input ref={input} type="search" placeholder={placeholder} spellcheck={false} />
      </label>
      <button>Search</button>
    </form>
  );
}
