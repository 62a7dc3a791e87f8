import { useEffect, useState } from 'react';

/** The value once it has stopped changing, so that typing or scrolling does not send a request at every step. */
export function useSettled<T extends string | undefined>(value: T, delayMs: number): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), delayMs);
    return () => clearTimeout(timer);
  }, [value, delayMs]);
  return settled;
}
