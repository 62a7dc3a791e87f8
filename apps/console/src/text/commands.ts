import type { ConfigMap } from '@incus/api/values/config-map.js';
import { shellCommand } from '@incus/base/shell-command.js';

/** An argument, several of them, or none: `force && '--force'`. */
export type Word = string | false | undefined | readonly (string | false | undefined)[];

/** The `incus` command line with these arguments, quoted for a POSIX shell. */
export const incus = (...words: readonly Word[]): string =>
  shellCommand('incus', ...words.flat().filter((word) => typeof word === 'string'));

/** `--name=VALUE`, or nothing for an empty value. */
export const flag = (name: string, value: string | undefined): string | undefined => (value ? `--${name}=${value}` : undefined);

export const projectFlag = (project: string): string | undefined => (project === 'default' ? undefined : flag('project', project));

/** `KEY=VALUE` for each entry. */
export const assignments = (config: ConfigMap): string[] => Object.entries(config).map(([key, value]) => `${key}=${value}`);

/** The command with a text on its standard input. The delimiter is one that the text does not contain. */
export function withInput(command: string, text: string): string {
  let delimiter = 'EOF';
  while (text.includes(delimiter)) delimiter += '_';
  return `${command} <<'${delimiter}'\n${text.replace(/\n?$/, '\n')}${delimiter}`;
}

/** Leaves out the keys whose field in a form is empty. */
export const withoutEmpty = (config: Readonly<Record<string, string | undefined>>): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter((entry): entry is [string, string] => Boolean(entry[1])));
