import { useBlocker } from '@tanstack/react-router';
import { type ReactNode, useState } from 'react';
import { ALLOW_ROOT } from '@incus/api/access/auth-group.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { appendQuery, type Versioned } from '@incus/client/calls.js';
import { client } from '../api/client.js';
import { notify } from '../api/notifications.js';
import { useVersioned } from '../api/queries.js';
import { isConflict, request } from '../api/requests.js';
import { assignments, incus, withInput, type Word } from '../text/commands.js';
import { Button } from '../ui/button.js';
import { FormDialog, openDialog } from '../ui/dialog.js';
import { Segments, TextField, VERBATIM } from '../ui/fields.js';
import { FlagChoice } from '../ui/flag-choice.js';
import { Loaded, Notice, Problem } from '../ui/notice.js';
import { Card } from '../ui/page.js';
import { ConfigForm } from './config-form.js';
import type { KeySource } from './config-keys.js';
import { Diff } from './diff.js';
import { isSame, merged } from './merge.js';
import { type Draft, draftOf, yamlOf } from './yaml.js';
import { dialogObjects } from '../api/dialog-objects.js';
import { useCell } from '../api/cell.js';

export interface ObjectEditorProps {
  /** Read with GET and written with PUT. Give the editor a `key` if this can change. */
  readonly url: string;
  /** For messages, such as `web`. */
  readonly name: string;
  /** The fields that PUT takes. All of them are sent, also those that the form does not show. */
  readonly writable: readonly string[];
  /** Without it the form has no keys. */
  readonly keys?: KeySource | undefined;
  readonly featured?: readonly string[] | undefined;
  readonly inherited?: ConfigMap | undefined;
  /** The arguments of `incus` for a verb: `(verb) => ['network', verb, name, projectFlag(project)]`. */
  readonly command: (verb: 'edit' | 'set') => readonly Word[];
  readonly isReadOnly: boolean;
  /** Shown above the diff, for a change that needs a second look. */
  readonly warning?: (before: Draft, after: Draft) => ReactNode;
  /** More fields for the form, after the description. */
  readonly children?: (draft: Draft, change: (fields: Draft) => void) => ReactNode;
}

const VIEWS = [
  { value: 'form', label: 'Form' },
  { value: 'yaml', label: 'YAML' },
];

const writableOf = ({ value, etag, ids }: Versioned<Draft>, writable: readonly string[]): Versioned<Draft> => ({
  value: Object.fromEntries(writable.map((field) => [field, value[field]])),
  etag,
  ids,
});

/** Edits an object as a form or as YAML, shows the diff before saving, and catches concurrent edits by the ETag. */
export function ObjectEditor(props: ObjectEditorProps): ReactNode {
  return (
    <Loaded query={useVersioned<Draft>(props.url)}>
      {(current) => <Editor {...props} current={writableOf(current, props.writable)} />}
    </Loaded>
  );
}

interface Edit {
  /** The version from which the user started. */
  readonly base: Versioned<Draft>;
  readonly draft: Draft;
  /** In the YAML view: what the user typed, which may not parse yet. */
  readonly text?: string;
}

function Editor(props: ObjectEditorProps & { readonly current: Versioned<Draft> }): ReactNode {
  const { current, keys, isReadOnly, children } = props;
  const [view, setView] = useState('form');
  const [edit, setEdit] = useState<Edit>();
  const [error, setError] = useState<unknown>();
  // The review shows a refusal first. The form then keeps it, and marks its field.
  const hasDialog = useCell(dialogObjects) !== undefined;
  const { base, draft, text } = edit ?? { base: current, draft: current.value };
  const isChanged = text === undefined ? !isSame(draft, base.value) : text !== yamlOf(base.value);
  useBlocker({ disabled: !isChanged, shouldBlockFn: () => !confirm('Leave this page and discard your changes?') });

  const change = (fields: Draft): void => setEdit({ base, draft: { ...draft, ...fields } });
  const discard = (): void => {
    setEdit(undefined);
    setError(undefined);
  };
  // Without changes, the form follows the server again.
  if (edit !== undefined && !isChanged) discard();
  const withDraft = (next: (parsed: Draft) => void): void => {
    try {
      next(text === undefined ? draft : draftOf(text, base.value));
      setError(undefined);
    } catch (problem) {
      setError(problem);
    }
  };
  const switchTo = (next: string): void =>
    withDraft((parsed) => {
      setEdit(isSame(parsed, base.value) ? undefined : { base, draft: parsed });
      setView(next);
    });
  const review = (): void =>
    withDraft((parsed) =>
      isSame(parsed, base.value)
        ? discard()
        : openDialog(<Review {...props} edit={{ base, draft: parsed }} onSaved={discard} onRefused={setError} />, base.ids),
    );

  const yaml = view === 'yaml' ? (text ?? yamlOf(draft)) : '';
  return (
    <Card title="Configuration" actions={<Segments label="View" options={VIEWS} value={view} onChange={switchTo} />}>
      {view === 'yaml' ? (
        <textarea
          {...VERBATIM}
          className="yaml"
          aria-label="YAML"
          wrap="off"
          rows={Math.max(yaml.split('\n').length + 1, 12)}
          readOnly={isReadOnly}
          value={yaml}
          onChange={({ target }) => {
            setEdit({ base, draft, text: target.value });
            setError(undefined);
          }}
        />
      ) : (
        <>
          {typeof draft['description'] === 'string' && (
            <TextField
              label="Description"
              value={draft['description']}
              readOnly={isReadOnly}
              onChange={(description) => change({ description })}
            />
          )}
          {children?.(draft, change)}
          {keys && (
            <ConfigForm
              source={keys}
              value={(draft['config'] ?? {}) as ConfigMap}
              onChange={(config) => change({ config })}
              inherited={props.inherited}
              featured={props.featured}
              isReadOnly={isReadOnly}
            />
          )}
        </>
      )}
      {isChanged && (
        <div className="save-bar">
          {!hasDialog && <Problem error={error} />}
          <div className="row">
            <span className="grow">Not saved yet</span>
            <Button onClick={discard}>Discard</Button>
            <Button tone="primary" onClick={review}>
              Review changes
            </Button>
          </div>
        </div>
      )}
    </Card>
  );
}

function Review({
  url,
  name,
  writable,
  command,
  warning,
  edit,
  onSaved,
  onRefused,
}: ObjectEditorProps & { readonly edit: Edit; readonly onSaved: () => void; readonly onRefused: (error: unknown) => void }): ReactNode {
  const [{ base, draft }, setEdit] = useState(edit);
  const [refusal, setRefusal] = useState<unknown>();
  const [allowsRoot, setAllowsRoot] = useState(false);
  const save = async (): Promise<void> => {
    // The draft must not be merged into a different object of this name.
    const headers = dialogObjects.get()?.headersFor(url);
    const read = async (): Promise<Versioned<Draft>> => writableOf(await client.get<Draft>(url, { headers }), writable);
    const startOver = (theirs: Versioned<Draft>): never => {
      setEdit({ base: theirs, draft: merged(base.value, draft, theirs.value) });
      throw new Error(
        `${name} was changed while you edited it, so nothing was saved. Review your changes to the new version, then save again`,
      );
    };
    // An ETag leaves out some fields, as in Incus: that of an instance has no description.
    const current = await read();
    if (!isSame(current.value, base.value)) startOver(current);
    try {
      await request('PUT', allowsRoot ? appendQuery(url, { [ALLOW_ROOT]: true }) : url, draft, { etag: current.etag });
    } catch (error) {
      if (isConflict(error)) startOver(await read());
      setRefusal(error);
      onRefused(error);
      throw error;
    }
    onSaved();
    notify(`Saved ${name}`);
  };
  return (
    <FormDialog
      title={`Save changes to ${name}`}
      isWide
      submitLabel="Save"
      command={commandFor((verb) => [...command(verb), allowsRoot && '--allow-root'], base.value, draft)}
      onSubmit={save}
    >
      {warning?.(base.value, draft)}
      {isSame(base.value, draft) ? (
        <Notice>The new version already has your changes.</Notice>
      ) : (
        <Diff before={yamlOf(base.value)} after={yamlOf(draft)} />
      )}
      <FlagChoice
        flag="--allow-root"
        label="Let its operators become root on the server"
        error={refusal}
        value={allowsRoot}
        onChange={setAllowsRoot}
      />
    </FormDialog>
  );
}

/** `set` if only keys change; an empty value unsets one. */
function commandFor(command: ObjectEditorProps['command'], before: Draft, after: Draft): string {
  const [was, is] = [before['config'] ?? {}, after['config'] ?? {}] as [ConfigMap, ConfigMap];
  const changed = Object.keys({ ...was, ...is }).filter((key) => was[key] !== is[key]);
  if (changed.length === 0 || !isSame({ ...before, config: {} }, { ...after, config: {} }))
    return withInput(incus(...command('edit')), yamlOf(after));
  return incus(...command('set'), assignments(Object.fromEntries(changed.map((key) => [key, is[key] ?? '']))));
}
