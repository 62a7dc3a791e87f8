import { type ReactNode, useState } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { appendQuery } from '@incus/client/calls.js';
import { request, upload } from '../../../api/requests.js';
import { incus, projectFlag } from '../../../text/commands.js';
import { startTask } from '../../../tray/tasks.js';
import { ConfirmDialog, FormDialog } from '../../../ui/dialog.js';
import { FileField, TextArea, TextField } from '../../../ui/fields.js';
import { Notice } from '../../../ui/notice.js';
import { instancePage } from '../power.js';
import { baseOf, fileUrl, joined, openPath } from './guest-files.js';
import { editableText } from './read-text.js';

interface At {
  readonly instance: Instance;
  readonly path: string;
}

/** A write that fails leaves the former content. */
const WHOLE = { 'x-incus-write': 'x-replace' };

const commandOf = ({ instance, path }: At, ...words: readonly string[]): string =>
  incus('file', words, `${instance.name}${path}`, projectFlag(instance.project));

export function UploadFile({ instance, path, existing }: At & { readonly existing: readonly string[] }): ReactNode {
  const [file, setFile] = useState<File>();
  const target = { instance, path: joined(path, file?.name ?? '') };
  const replaces = file !== undefined && existing.includes(file.name);
  const headers = { 'x-incus-mode': '0644', ...WHOLE };
  const send = async (): Promise<void> => {
    if (file === undefined) return;
    void startTask({
      title: `Upload ${file.name} to ${instance.name}`,
      link: appendQuery(instancePage(instance, 'files'), { path }),
      run: ({ progress, signal }) => upload(fileUrl(instance, target.path), file, { headers, onProgress: progress, signal }),
    });
  };
  return (
    <FormDialog
      title={`Upload to ${path}`}
      submitLabel={replaces ? 'Replace' : 'Upload'}
      isDanger={replaces}
      command={commandOf(target, 'push', file?.name ?? 'FILE')}
      onSubmit={send}
    >
      <FileField label="File" required onChange={setFile} />
      {replaces && (
        <Notice tone="warning">
          You will lose the current content of {target.path} when the upload is complete. The new file gets its owner and mode, but not its
          ACLs and extended attributes.
        </Notice>
      )}
    </FormDialog>
  );
}

export function CreateDirectory({ instance, path }: At): ReactNode {
  const [name, setName] = useState('');
  const created = joined(path, name);
  return (
    <FormDialog
      title={`New directory in ${path}`}
      submitLabel="Create"
      command={commandOf({ instance, path: created }, 'create', '--type=directory')}
      onSubmit={() =>
        request('POST', fileUrl(instance, created), undefined, { headers: { 'x-incus-type': 'directory', 'x-incus-mode': '0755' } })
      }
    >
      <TextField label="Name" value={name} onChange={setName} required autoFocus />
    </FormDialog>
  );
}

export function EditFile({ instance, path, text: first }: At & { readonly text: string }): ReactNode {
  const [original] = useState(first);
  const [text, setText] = useState(first);
  const save = async (): Promise<void> => {
    // Files have no ETag.
    const { content } = await openPath(instance, path);
    if (content === undefined || editableText(content) !== original)
      throw new Error('The file was changed while you edited it, so nothing was saved. Copy your text, and open the file again');
    await request('POST', fileUrl(instance, path), new Blob([text]), { headers: WHOLE });
  };
  return (
    <FormDialog
      title={`Edit ${baseOf(path)}`}
      isWide
      submitLabel="Save"
      isIncomplete={text === original}
      hasUnsavedText={text !== original}
      command={commandOf({ instance, path }, 'edit')}
      onSubmit={save}
    >
      <TextArea label={path} rows={20} wrap="off" value={text} onChange={setText} autoFocus />
    </FormDialog>
  );
}

export function DeleteFile({ type, ...at }: At & { readonly type: string }): ReactNode {
  return (
    <ConfirmDialog
      title={`Delete ${baseOf(at.path)}`}
      submitLabel="Delete"
      loses={[`the ${type} ${at.path} in ${at.instance.name}`]}
      command={commandOf(at, 'delete')}
      onSubmit={() => request('DELETE', fileUrl(at.instance, at.path))}
    >
      {type === 'directory' && <p className="muted">Only an empty directory can be deleted.</p>}
    </ConfirmDialog>
  );
}
