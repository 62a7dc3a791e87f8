import { type ReactNode, useState } from 'react';
import { NOTIFICATION_TYPES, type NotificationTarget, type NotificationType } from '@incus/api/cluster/notification-target.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { changedKeys } from '../../api/config-changes.js';
import { request } from '../../api/requests.js';
import { assignments, flag, incus, withoutEmpty } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkbox, Segments, Select, TextArea, TextField } from '../../ui/fields.js';
import { TARGETS, targetUrl, TYPE_NAMES } from './targets.js';

const COMMON_KEYS = ['severity', 'delay', 'ca_cert', 'username'];
const KEYS: Readonly<Record<NotificationType, readonly string[]>> = {
  email: ['server', 'tls', 'from', 'to'],
  ntfy: ['url'],
  webhook: ['url'],
};
const SECRETS: Readonly<Record<NotificationType, readonly string[]>> = {
  email: ['password'],
  ntfy: ['password', 'token'],
  webhook: ['password', 'token', 'signing_key'],
};

const ENCRYPTIONS = [
  { value: 'starttls', label: 'STARTTLS (port 587)' },
  { value: 'implicit', label: 'TLS (port 465)' },
  { value: 'none', label: 'None (port 25)' },
];
const SEVERITIES = [
  { value: 'warning', label: 'All findings' },
  { value: 'critical', label: 'Only critical findings' },
];

const only = (values: ConfigMap, keys: readonly string[]): ConfigMap =>
  Object.fromEntries(Object.entries(values).filter(([key]) => keys.includes(key)));

/** The command line takes secrets from files. */
const secretFlags = (secrets: ConfigMap): string[] =>
  Object.keys(withoutEmpty(secrets)).map((name) => `--${name.replace('_', '-')}-file=${name.toUpperCase()}_FILE`);

function editCommands(name: string, changes: ConfigMap, secrets: ConfigMap, description: string | undefined): string[] {
  const removed = Object.keys(secrets).filter((secret) => secrets[secret] === '');
  const command = (verb: string, words: readonly string[]): string[] =>
    words.length === 0 ? [] : [incus('notification', verb, name, words)];
  const hasSecrets = secretFlags(secrets).length > 0;
  return [
    ...removed.flatMap((secret) => command('set-secrets', [`--remove=${secret}`])),
    ...command(hasSecrets ? 'set-secrets' : 'set', [...assignments(changes), ...secretFlags(secrets)]),
    ...command('set', description === undefined ? [] : ['--property', `description=${description}`]),
  ];
}

/** Adds a target, or edits one. The server never shows a secret again, so an empty field keeps it. */
export function TargetDialog({ target }: { readonly target?: NotificationTarget }): ReactNode {
  const [name, setName] = useState(target?.name ?? '');
  const [type, setType] = useState(target?.type ?? 'email');
  const [description, setDescription] = useState(target?.description ?? '');
  const [values, setValues] = useState(target?.config ?? {});
  const [given, setGiven] = useState<ConfigMap>({});
  const changes = changedKeys(target?.config ?? {}, only(values, [...COMMON_KEYS, ...KEYS[type]]));
  const secrets = only(given, SECRETS[type]);
  const key = (field: string, byDefault = '') => ({
    value: values[field] ?? byDefault,
    onChange: (value: string) => setValues({ ...values, [field]: value }),
  });
  const setSecret = (secret: string, value: string | undefined): void => {
    const { [secret]: _former, ...others } = given;
    setGiven(value === undefined ? others : { ...others, [secret]: value });
  };
  const secretField = (secret: string, label: string, hint?: string): ReactNode => {
    const [isStored, isRemoved] = [target?.secret_names.includes(secret) === true, given[secret] === ''];
    return (
      <>
        <TextField
          {...{ label, hint, type: 'password', autoComplete: 'new-password', disabled: isRemoved }}
          placeholder={isStored && !isRemoved ? 'Unchanged' : undefined}
          value={given[secret] ?? ''}
          onChange={(value) => setSecret(secret, value || undefined)}
        />
        {isStored && secret !== 'password' && (
          <Checkbox
            label={`Remove the ${label.toLowerCase()}`}
            value={isRemoved}
            onChange={(isOn) => setSecret(secret, isOn ? '' : undefined)}
          />
        )}
      </>
    );
  };
  const body = { description, config: changes, secrets };
  const command =
    target === undefined
      ? incus('notification', 'create', name.trim(), type, assignments(changes), flag('description', description), secretFlags(secrets))
      : editCommands(name, changes, secrets, description === target.description ? undefined : description);
  return (
    <FormDialog
      title={target === undefined ? 'Add a notification target' : `Edit ${name}`}
      submitLabel={target === undefined ? 'Add' : 'Save'}
      isIncomplete={command.length === 0}
      command={command}
      onSubmit={() =>
        target === undefined ? request('POST', TARGETS, { ...body, name: name.trim(), type }) : request('PATCH', targetUrl(name), body)
      }
    >
      {target === undefined && (
        <div>
          <Segments
            label="Type"
            options={NOTIFICATION_TYPES.map((value) => ({ value, label: TYPE_NAMES[value] }))}
            value={type}
            onChange={(value) => setType(NOTIFICATION_TYPES.find((known) => known === value) ?? type)}
          />
        </div>
      )}
      <div className="field-row">
        {target === undefined && <TextField label="Name" value={name} onChange={setName} required autoFocus />}
        <Select label="Send" options={SEVERITIES} {...key('severity', 'warning')} />
      </div>
      {type === 'email' ? (
        <>
          <div className="field-row">
            <TextField
              label="Mail server"
              placeholder="mail.example.org"
              hint="With :PORT for a different port."
              required
              {...key('server')}
            />
            <Select label="Encryption" options={ENCRYPTIONS} {...key('tls', 'starttls')} />
          </div>
          <div className="field-row">
            <TextField label="From" placeholder="incus@example.org" required {...key('from')} />
            <TextField label="To" placeholder="ops@example.org" hint="Separate several by commas." required {...key('to')} />
          </div>
        </>
      ) : (
        <>
          <TextField
            label="URL"
            type="url"
            placeholder={type === 'ntfy' ? 'https://ntfy.sh/TOPIC' : 'https://…'}
            required
            {...key('url')}
          />
          {secretField('token', 'Token', 'Optional, instead of a user name and a password.')}
        </>
      )}
      <div className="field-row">
        <TextField label="User name" placeholder="No login" {...key('username')} />
        {secretField('password', 'Password')}
      </div>
      <details className="target-options">
        <summary>More options</summary>
        <div className="stack">
          <TextField label="Description" value={description} onChange={setDescription} />
          <TextField
            label="Delay in seconds"
            inputMode="numeric"
            placeholder="60"
            hint="A finding must last so long before it is sent."
            {...key('delay')}
          />
          {type === 'webhook' && secretField('signing_key', 'Signing key', 'whsec_ and 24 to 64 random bytes in Base64.')}
          <TextArea label="CA certificate" rows={3} placeholder="The system's CAs" hint="In PEM." {...key('ca_cert')} />
        </div>
      </details>
    </FormDialog>
  );
}
