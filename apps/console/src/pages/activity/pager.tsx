import type { ReactNode } from 'react';
import { Button } from '../../ui/button.js';

export const PAGE_SIZE = 50;

interface PagerProps {
  /** Empty on the first page. */
  readonly position: string;
  /** Undefined on the last page. */
  readonly next: string | undefined;
  readonly onChange: (position: string) => void;
}

/** Below a table that begins with the newest rows. */
export function Pager({ position, next, onChange }: PagerProps): ReactNode {
  if (position === '' && next === undefined) return null;
  const go = (to: string): void => {
    onChange(to);
    scrollTo(0, 0);
  };
  return (
    <div className="table-more">
      <Button isSmall disabled={position === ''} onClick={() => go('')}>
        Newest
      </Button>
      <Button isSmall disabled={next === undefined} onClick={() => go(next ?? '')}>
        Older
      </Button>
    </div>
  );
}
