import { useLayoutEffect, useRef } from "preact/hooks";

interface Props {
  label: string;
  /** The submitted text. A poll that renders the page again leaves the user's typing alone. */
  value: string;
  placeholder: string;
  onSearch: (text: string) => void;
}

export function SearchField({ label, value, placeholder, onSearch }: Props) {
  const inputRef = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    inputRef.current!.value = value;
  }, [value]);
  function submit(event: Event) {
    event.preventDefault();
    onSearch(inputRef.current!.value);
  }
  return (
    <form role="search" onSubmit={submit}>
      <label>
        {label}
        <input ref={inputRef} type="search" placeholder={placeholder} spellcheck={false} />
      </label>
      <button>Search</button>
    </form>
  );
}
