import type { ReactNode } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type Word, withoutEmpty } from '../../text/commands.js';
import { TextArea, TextField } from '../../ui/fields.js';

/** The field for `KEY=VALUE` lines, among those of single secrets. */
const VARIABLES = 'variables';
const SSH_KEY = 'ssh.key';

const OF_BACK_END: ReadonlyMap<string, readonly string[]> = new Map([
  ['', []],
  ['s3', ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']],
  ['rest', ['RESTIC_REST_USERNAME', 'RESTIC_REST_PASSWORD']],
  ['sftp', [SSH_KEY]],
]);

/** Empty for a directory. */
export const backEndOf = (url: string): string => /^(\w+):/.exec(url.trim())?.[1] ?? '';

/** The fields that an address needs besides the password. @param known The names of the secrets that are set. */
const fieldsOf = (url: string, known: readonly string[]): string[] =>
  [...new Set([...(OF_BACK_END.get(backEndOf(url)) ?? [VARIABLES]), ...known])].filter((name) => name !== 'password');

/** The secrets that are filled in, of the fields that are shown. @throws Error for a line that is not `KEY=VALUE` */
export function secretsOf(url: string, known: readonly string[], values: ConfigMap): ConfigMap {
  const { [VARIABLES]: lines = '', ...single } = withoutEmpty(
    Object.fromEntries(['password', ...fieldsOf(url, known)].map((name) => [name, values[name]])),
  );
  const variables = lines.split('\n').flatMap((line, index) => {
    const [, name, value] = /^\s*(\w+)=(.*)$/.exec(line) ?? [];
    if (name === undefined && line.trim() !== '') throw new Error(`Line ${index + 1} of the variables is not KEY=VALUE`);
    return name === undefined ? [] : [[name, value ?? ''] as const];
  });
  return { ...Object.fromEntries(variables), ...single };
}

/** The flags of the equal command, which reads secrets from files. */
export function secretFlags(url: string, known: readonly string[], values: ConfigMap, removes = false): Word {
  const filled = fieldsOf(url, known).filter((name) => values[name]);
  return [
    Boolean(values['password']) && '--password-file=PASSWORD_FILE',
    filled.includes(SSH_KEY) && '--ssh-key-file=KEY_FILE',
    (removes || filled.some((name) => name !== SSH_KEY)) && '--secrets-file=SECRETS_FILE',
  ];
}

interface SecretFieldsProps {
  readonly url: string;
  readonly known: readonly string[];
  readonly values: ConfigMap;
  readonly onChange: (values: ConfigMap) => void;
}

export const KEPT = 'Set. Leave it empty to keep it';

/** The server never sends secrets back, so the fields start empty. */
export function SecretFields({ url, known, values, onChange }: SecretFieldsProps): ReactNode {
  return fieldsOf(url, known).map((name) => {
    const field = {
      value: values[name] ?? '',
      onChange: (value: string) => onChange({ ...values, [name]: value }),
      placeholder: known.includes(name) ? KEPT : undefined,
    };
    if (name === VARIABLES) return <TextArea key={name} label="Variables" hint="restic's variables, one KEY=VALUE a line." {...field} />;
    if (name === SSH_KEY) return <TextArea key={name} label="Private SSH key" hint="Without one: root's key on each member." {...field} />;
    return <TextField key={name} label={name} type="password" autoComplete="new-password" {...field} />;
  });
}
