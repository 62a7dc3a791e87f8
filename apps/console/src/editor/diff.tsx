import { structuredPatch } from 'diff';
import { Fragment, type ReactNode } from 'react';

export function Diff({ before, after }: { readonly before: string; readonly after: string }): ReactNode {
  const { hunks } = structuredPatch('', '', before, after, '', '', { context: 3 });
  return (
    <pre className="diff" tabIndex={0} role="group" aria-label="Changes">
      {hunks.map(({ oldStart, lines }, position) => (
        <Fragment key={oldStart}>
          {position > 0 && <span className="muted">…</span>}
          {lines.map((line, index) => {
            const Line = line.startsWith('+') ? 'ins' : line.startsWith('-') ? 'del' : 'span';
            return <Line key={index}>{`${line.charAt(0)} ${line.slice(1)}`}</Line>;
          })}
        </Fragment>
      ))}
    </pre>
  );
}
