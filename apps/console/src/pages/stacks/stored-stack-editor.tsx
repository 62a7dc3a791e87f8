import { type ReactNode, useState } from 'react';
import type { StackRevision, StackSource } from '@incus/api/server/stack-source.js';
import type { Stack } from '@incus/api/server/stack.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { formatTime } from '../../text/format.js';
import { Select } from '../../ui/fields.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { StackEditor } from './stack-editor.js';
import { type Draft, EMPTY_DRAFT, useDrafts } from './draft.js';

const optionOf = ({ revision, created_at, author }: StackRevision) => ({
  value: String(revision),
  label: `Revision ${revision} of ${formatTime(created_at)}${author === '' ? '' : `, by ${author.slice(0, 40)}`}`,
});

/** The editor of a stack that exists. It begins with the newest files that the server has. */
export function StoredStackEditor({ stack: { name, project, revisions = [] } }: { readonly stack: Stack }): ReactNode {
  const [newest] = revisions;
  const revision = newest?.revision ?? 0;
  const [earlier, setEarlier] = useState<string>();
  const shown = earlier ?? String(revision);
  const url = appendQuery(path`/1.0/x-stacks/${name}/revisions/${shown}`, { project });
  const stored = useApi<StackSource>(newest?.has_source === true ? url : undefined);
  const drafts = useDrafts();
  const choose = (chosen: string): void => {
    if (drafts.get(name) !== undefined && !confirm('Discard your changes?')) return;
    drafts.forget(name);
    setEarlier(chosen === String(revision) ? undefined : chosen);
  };
  const empty: Draft = { ...EMPTY_DRAFT, name, revision, source: 'compose' };
  if (newest?.has_source !== true)
    return (
      <div className="stack">
        <Notice>
          The server does not have the files of this stack. Give the whole stack again. The plan then shows what would change.
        </Notice>
        <StackEditor initial={empty} />
      </div>
    );
  return (
    <div className="stack">
      <div className="stack-editor">
        <Select
          label="Begin with"
          hint={earlier !== undefined && 'Deploying earlier files keeps the present data. A rollback also takes the data back.'}
          options={revisions.filter(({ has_source }) => has_source).map(optionOf)}
          value={shown}
          onChange={choose}
        />
      </div>
      <Loaded query={stored}>{(files) => <StackEditor key={shown} initial={{ ...empty, files }} revisions={revisions} />}</Loaded>
    </div>
  );
}
