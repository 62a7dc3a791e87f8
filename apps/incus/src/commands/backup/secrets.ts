import { readFileSync } from 'node:fs';
import { parseEnvironment } from '@incus/base/environment-text.js';
import { messageOf } from '@incus/base/fault.js';
import { decodeText } from '@incus/base/text-encoding.js';
import type { FlagValues } from '../../cli/flags.js';
import { textFlag } from '../../cli/flags.js';
import { askHidden } from '../../input/ask-hidden.js';
import { stdinIsTerminal } from '../../input/key-values.js';
import { readStdinBytes } from '../../input/stdin-bytes.js';
import { systemErrorText } from '../../output/system-error.js';
import { isStandardInput } from '../transfer/backup-file.js';

export const SECRET_FLAGS = {
  'password-file': textFlag('File with the password of the repository'),
  'secrets-file': textFlag('File with KEY=VALUE lines for the back end, such as AWS_SECRET_ACCESS_KEY'),
  'ssh-key-file': textFlag('File with the private SSH key for an sftp: repository'),
};

export const SECRETS_HELP = `Secrets are read from files, never from arguments; "-" is standard input. The server never shows them again.`;

/** As Go's `strings.TrimSpace`, which restic applies to its password file. JavaScript's `trim` takes other characters. */
const trimSpace = (text: string): string => text.replace(/^\p{White_Space}+|\p{White_Space}+$/gu, '');

/** The secrets in the files that the flags name. */
export function readSecrets(flags: FlagValues<typeof SECRET_FLAGS>): Record<string, string> {
  const { 'password-file': passwordFile, 'secrets-file': secretsFile, 'ssh-key-file': keyFile } = flags;
  if ([passwordFile, secretsFile, keyFile].filter(isStandardInput).length > 1)
    throw new Error('Only one of --password-file, --secrets-file and --ssh-key-file can read standard input');
  const secrets = secretsFile === '' ? {} : variablesIn(secretsFile);
  if (passwordFile !== '') secrets['password'] = secretIn(passwordFile, 'password');
  // OpenSSH refuses a key with CRLF, or without the last line feed.
  if (keyFile !== '') secrets['ssh.key'] = `${trimSpace(textOf(keyFile, 'SSH key')).replaceAll('\r\n', '\n')}\n`;
  return secrets;
}

/** The same, with the password from the terminal if no file has it. */
export async function secretsOfRepository(flags: FlagValues<typeof SECRET_FLAGS>): Promise<Record<string, string>> {
  const secrets = readSecrets(flags);
  if (!secrets['password'] && !stdinIsTerminal())
    throw new Error('The repository needs a password. Use --password-file FILE, or "--password-file -" for standard input');
  return { ...secrets, password: secrets['password'] || (await askPassword()) };
}

/** @param content What it is, for an error message. */
export const secretIn = (file: string, content: string): string => trimSpace(textOf(file, content));

function variablesIn(file: string): Record<string, string> {
  const variables = parseEnvironment(textOf(file, 'secrets'), nameOf(file), { needsValues: true });
  if (variables.length === 0) throw new Error(`No KEY=VALUE lines in ${nameOf(file)}`);
  // The environment files of restic's users have the password under this name.
  return Object.fromEntries(variables.map(([name, value]) => [name === 'RESTIC_PASSWORD' ? 'password' : name, value]));
}

const nameOf = (file: string): string => (isStandardInput(file) ? 'standard input' : file);

function textOf(file: string, content: string): string {
  let bytes: Buffer;
  try {
    bytes = isStandardInput(file) ? readStdinBytes() : readFileSync(file);
  } catch (error) {
    throw new Error(`Cannot read the ${content}: ${systemErrorText(error) ?? `${file}: ${messageOf(error)}`}`, { cause: error });
  }
  const text = decodeText(bytes, nameOf(file));
  if (trimSpace(text) === '') throw new Error(`Cannot read the ${content}: ${nameOf(file)} is empty`);
  return text;
}

/** Asks the terminal twice: a typing mistake would lock the backups for good. */
export async function askPassword(): Promise<string> {
  const [password = '', again] = await askHidden(['Password of the repository: ', 'Again: ']);
  if (password !== again) throw new Error('The passwords do not match');
  if (password === '') throw new Error('The password cannot be empty');
  return password;
}
