import { type ReactNode, useState } from 'react';
import type { BackupRepositoriesPost, BackupRepository } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { changedKeys } from '../../api/config-changes.js';
import { request } from '../../api/requests.js';
import { assignments, flag, incus } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkboxes, TextArea, TextField } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import { REPOSITORIES, repositoryUrl } from './backups.js';
import { backEndOf, KEPT, SecretFields, secretFlags, secretsOf } from './secret-fields.js';

/** By the rows of the form. `unset` is what holds without a value. */
export const SETTINGS = [
  [
    { key: 'prune.schedule', label: 'Prune schedule', unset: '@daily' },
    { key: 'verify.schedule', label: 'Verify schedule', unset: 'A part each day' },
  ],
  [
    { key: 'server.schedule', label: 'Control plane schedule', unset: '@never' },
    { key: 'server.keep', label: 'Control plane backups to keep', unset: 'All' },
  ],
  [
    { key: 'limits.upload', label: 'Upload a second', unset: 'No limit' },
    { key: 'limits.download', label: 'Download a second', unset: 'No limit' },
  ],
  [{ key: 'limits.jobs', label: 'Jobs at once on a member', unset: '2' }],
];

interface FieldsProps {
  readonly url: string;
  readonly config: ConfigMap;
  readonly onChange: (config: ConfigMap) => void;
}

const bound = ({ config, onChange }: Omit<FieldsProps, 'url'>, key: string) => ({
  value: config[key] ?? '',
  onChange: (value: string) => onChange({ ...config, [key]: value }),
});

/** The key by which the server recognizes the back end, if it has one. */
function TrustField({ url, ...fields }: FieldsProps): ReactNode {
  if (backEndOf(url) === 'sftp')
    return (
      <TextArea label="Known hosts" rows={2} hint="Lines as in ~/.ssh/known_hosts. Empty: root's." {...bound(fields, 'ssh.known_hosts')} />
    );
  return (
    backEndOf(url) !== '' && (
      <TextArea label="CA certificate" rows={2} hint="As PEM. Empty: the system's CAs." {...bound(fields, 'tls.ca')} />
    )
  );
}

export function AddRepository(): ReactNode {
  const [head, setHead] = useState<ConfigMap>({});
  const [fields, setFields] = useState<ConfigMap>({});
  const [secrets, setSecrets] = useState<ConfigMap>({});
  const [repeated, setRepeated] = useState('');
  const { name = '', url = '', description = '' } = changedKeys({}, head);
  const config = changedKeys({}, fields);
  const ofHead = (key: string) => bound({ config: head, onChange: setHead }, key);
  const password = bound({ config: secrets, onChange: setSecrets }, 'password');
  const secret = { type: 'password', autoComplete: 'new-password', required: true };
  return (
    <FormDialog
      title="Add a backup repository"
      submitLabel="Add repository"
      isIncomplete={repeated !== password.value}
      command={incus(
        ['backup', 'repository', 'create', name, url],
        assignments(config),
        flag('description', description),
        secretFlags(url, [], secrets),
      )}
      onSubmit={async () => {
        const body: BackupRepositoriesPost = { name, url, description, config, secrets: secretsOf(url, [], secrets) };
        await request('POST', REPOSITORIES, body);
      }}
    >
      <TextField label="Name" {...ofHead('name')} required autoFocus />
      <TextField
        label="Address"
        hint="/srv/backups, s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH or rest:https://HOST/PATH. If no repository is there, one is created."
        {...ofHead('url')}
        required
      />
      <SecretFields url={url} known={[]} values={secrets} onChange={setSecrets} />
      <TrustField url={url} config={fields} onChange={setFields} />
      <div className="field-row">
        <TextField label="Password" {...password} {...secret} />
        <TextField
          label="Password again"
          hint={repeated !== '' && repeated !== password.value && 'The passwords differ.'}
          value={repeated}
          onChange={setRepeated}
          {...secret}
        />
      </div>
      <Notice tone="warning">
        Keep a copy of the password away from this server. It is never shown again, and nothing can be restored without it.
      </Notice>
      <TextField label="Description" {...ofHead('description')} />
    </FormDialog>
  );
}

/** Sends only what was changed, so it does not undo the changes of others. */
export function EditRepository({ repository }: { readonly repository: BackupRepository }): ReactNode {
  const { name, url, secret_names: known } = repository;
  const [description, setDescription] = useState(repository.description);
  const [fields, setFields] = useState(repository.config);
  const [secrets, setSecrets] = useState<ConfigMap>({});
  const [removed, setRemoved] = useState<readonly string[]>([]);
  const config = changedKeys(repository.config, fields);
  const described = changedKeys({ description: repository.description }, { description });
  const removable = known.filter((one) => one !== 'password');
  const flags = [secretFlags(url, known, secrets, removed.length > 0)].flat().filter(Boolean);
  const commands = [
    ['set', assignments(config)] as const,
    ['set', assignments(described).flatMap((word) => ['--property', word])] as const,
    ['set-secrets', flags] as const,
  ].flatMap(([verb, words]) => (words.length === 0 ? [] : [incus('backup', 'repository', verb, name, words)]));
  return (
    <FormDialog
      title={`Edit ${name}`}
      submitLabel="Save"
      isIncomplete={commands.length === 0}
      command={commands}
      onSubmit={async () => {
        const unset = Object.fromEntries(removed.map((one) => [one, '']));
        await request('PATCH', repositoryUrl(name), { ...described, config, secrets: { ...unset, ...secretsOf(url, known, secrets) } });
      }}
    >
      <TextField label="Description" value={description} onChange={setDescription} autoFocus />
      {SETTINGS.map((row, index) => (
        <div key={index} className="field-row">
          {row.map(({ key, label, unset }) => (
            <TextField key={key} label={label} placeholder={unset} {...bound({ config: fields, onChange: setFields }, key)} />
          ))}
        </div>
      ))}
      <TextField
        label="Password"
        type="password"
        autoComplete="new-password"
        placeholder={KEPT}
        hint="The server's copy. Add a new password to the repository with “restic key add” first."
        {...bound({ config: secrets, onChange: setSecrets }, 'password')}
      />
      <SecretFields url={url} known={known} values={secrets} onChange={setSecrets} />
      {removable.length > 0 && <Checkboxes label="Remove secrets" options={removable} value={removed} onChange={setRemoved} />}
      <TrustField url={url} config={fields} onChange={setFields} />
    </FormDialog>
  );
}
