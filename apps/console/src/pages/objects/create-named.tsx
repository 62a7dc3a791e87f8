import { type ReactNode, useState } from 'react';
import { path } from '@incus/client/calls.js';
import { useNavigate } from '../../api/location.js';
import { request } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { TextField } from '../../ui/fields.js';

interface CreateNamedProps {
  readonly title: string;
  /** Its name in the API and in the console's addresses, such as `profiles`. */
  readonly collection: string;
  /** The arguments of `incus` before `create`. */
  readonly words: readonly string[];
}

/** Creates an empty object, and opens its page, where the user fills it. */
export function CreateNamed({ title, collection, words }: CreateNamedProps): ReactNode {
  const { project } = useSession();
  const [inProject, navigate] = [useProjectUrl(), useNavigate()];
  const [typed, setName] = useState('');
  const [description, setDescription] = useState('');
  const name = typed.trim();
  return (
    <FormDialog
      title={title}
      submitLabel="Create"
      command={incus(words, 'create', name || 'NAME', flag('description', description), projectFlag(project))}
      onSubmit={async () => {
        await request('POST', inProject(path`/1.0/${collection}`), { name, description });
        navigate(path`/${collection}/${name}`);
      }}
    >
      <TextField label="Name" value={typed} onChange={setName} required autoFocus />
      <TextField label="Description" value={description} onChange={setDescription} />
    </FormDialog>
  );
}
