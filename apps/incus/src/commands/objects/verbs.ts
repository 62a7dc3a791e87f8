import { ALLOW_ROOT } from '@incus/api/access/auth-group.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import type { Command } from '../../cli/command.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { emptyValues, parseKeyValues } from '../../input/key-values.js';
import { propertyText, setProperties, unsetProperty } from '../../input/properties.js';
import { editObject } from '../../input/edit-object.js';
import { writable } from '../../input/writable.js';
import { byBytes, quoted } from '../../output/go-text.js';
import { yamlOf } from '../../output/render.js';
import { print, printLine, printRawLine } from '../../output/stdio.js';
import type { Configured, ObjectKind, Verb } from './kind.js';
import { helpNounOf, locate } from './kind.js';

const memberFlag = textFlag('Cluster member name');
/** Without it, the flag is unknown to the command, and its value is always empty. */
const targetOf = (kind: ObjectKind, verb: Verb): { target?: typeof memberFlag } =>
  kind.targets?.includes(verb) ? { target: memberFlag } : {};
const memberOf = (flags: object): string => ('target' in flags && typeof flags.target === 'string' ? flags.target : '');
const rootFlag = boolFlag('Also make a change that lets the holders of roles become root of the servers');
const rootChoiceOf = (kind: ObjectKind): { 'allow-root'?: typeof rootFlag } => (kind.confinesRoles ? { 'allow-root': rootFlag } : {});
const queryOf = (flags: object): Record<string, string> => ('allow-root' in flags && flags['allow-root'] ? { [ALLOW_ROOT]: 'true' } : {});
const propertyFlag = (kind: ObjectKind, verb: string): ReturnType<typeof boolFlag> =>
  boolFlag(`${verb} the key as a ${kind.propertyNoun ?? helpNounOf(kind)} property`, 'p');

interface GetOptions {
  /** Print an empty line for keys that are not set. */
  readonly blank?: boolean;
}

export function getVerb(kind: ObjectKind, options: GetOptions = {}): Command {
  return command({
    name: 'get',
    usage: `${kind.usage} <key>`,
    short: `Get values for ${helpNounOf(kind)} configuration keys`,
    arity: [kind.words + 1, kind.words + 1],
    flags: { property: propertyFlag(kind, 'Get'), ...targetOf(kind, 'get') },
    async run({ cli, args, flags }) {
      const key = args[kind.words]!;
      const { client, url, names } = await locate(kind, cli, args, memberOf(flags));
      const { value } = await client.get<Configured>(url);
      if (flags.property) return printProperty(kind, value, key, names[0]!);
      const text = Object.hasOwn(value.config ?? {}, key) ? value.config[key] : undefined;
      if (text !== undefined) printRawLine(text);
      else if (options.blank) printLine();
    },
  });
}

function printProperty(kind: ObjectKind, value: object, key: string, name: string): void {
  try {
    printRawLine(propertyText(value, kind.putShape, key));
  } catch (error) {
    const where = `on the ${kind.longNoun ?? kind.noun} ${quoted(name)}`;
    throw new Error(`The property ${quoted(key)} does not exist ${where}: ${messageOf(error)}`, { cause: error });
  }
}

export interface ChangeOptions {
  /** Refuses objects that cannot be changed. */
  readonly check?: (value: Configured) => void;
}

/** Changes to the fields of an object, from the command line. */
export function applyProperties(
  target: object,
  shape: ObjectKind['putShape'],
  keys: Readonly<Record<string, string>>,
  unset: boolean,
): void {
  if (unset) {
    for (const key of Object.keys(keys)) {
      try {
        unsetProperty(target, shape, key);
      } catch (error) {
        throw new Error(`Error unsetting property: ${messageOf(error)}`, { cause: error });
      }
    }
    return;
  }
  try {
    setProperties(target, shape, keys);
  } catch (error) {
    throw new Error(`Error setting properties: ${messageOf(error)}`, { cause: error });
  }
}

interface Change {
  readonly args: readonly string[];
  readonly property: boolean;
  readonly unset: boolean;
  readonly member: string;
  readonly query: Record<string, string>;
}

async function change(kind: ObjectKind, cli: Cli, wanted: Change, options: ChangeOptions): Promise<void> {
  const { client, url } = await locate(kind, cli, wanted.args, wanted.member);
  const { value, etag } = await client.get<Configured>(url);
  options.check?.(value);
  const keys = (wanted.unset ? emptyValues : parseKeyValues)(wanted.args.slice(kind.words));
  const body = writable(value, kind.putShape);
  if (wanted.property) applyProperties(body, kind.putShape, keys, wanted.unset);
  else body.config = { ...body.config, ...keys };
  kind.normalise?.(body);
  await client.put(url, body, { etag, query: wanted.query });
}

export function setVerb(kind: ObjectKind, path: string, options: ChangeOptions & { readonly short?: string } = {}): Command {
  const short = options.short ?? `Set ${helpNounOf(kind)} configuration keys`;
  return command({
    name: 'set',
    usage: `${kind.usage} <key>=<value>...`,
    short,
    long: `${short}

A single key can also be set in the older form:
    incus ${path} set ${kind.usage} <key> <value>`,
    arity: [kind.words + 1, -1],
    flags: { property: propertyFlag(kind, 'Set'), ...targetOf(kind, 'set'), ...rootChoiceOf(kind) },
    run: ({ cli, args, flags }) => {
      const wanted = { args, property: flags.property, unset: false, member: memberOf(flags), query: queryOf(flags) };
      return change(kind, cli, wanted, options);
    },
  });
}

/** Sends an empty value: the server takes the key out. */
export function unsetVerb(kind: ObjectKind, options: ChangeOptions = {}): Command {
  return command({
    name: 'unset',
    usage: `${kind.usage} <key>...`,
    short: `Unset ${helpNounOf(kind)} configuration keys`,
    arity: [kind.words + 1, -1],
    flags: { property: propertyFlag(kind, 'Unset'), ...targetOf(kind, 'unset'), ...rootChoiceOf(kind) },
    run: ({ cli, args, flags }) => {
      const wanted = { args, property: flags.property, unset: true, member: memberOf(flags), query: queryOf(flags) };
      return change(kind, cli, wanted, options);
    },
  });
}

interface ShowOptions {
  readonly short?: string;
  readonly example?: string;
  readonly sortUsers?: boolean;
}

/** Users are listed in order by some kinds and as they come by others. */
export function showVerb(kind: ObjectKind, options: ShowOptions = {}): Command {
  return command({
    name: 'show',
    usage: kind.usage,
    short: options.short ?? `Show ${helpNounOf(kind)} configurations`,
    ...(options.example === undefined ? {} : { example: options.example }),
    arity: [kind.words, kind.words],
    flags: { ...targetOf(kind, 'show') },
    async run({ cli, args, flags }) {
      const { client, url } = await locate(kind, cli, args, memberOf(flags));
      const { value } = await client.get<Configured>(url);
      if (options.sortUsers) value.used_by?.sort(byBytes);
      print(yamlOf(value, kind.shape));
    },
  });
}

export interface EditOptions extends ChangeOptions {
  readonly short?: string;
  readonly example?: string;
  /** Comment lines above the YAML. */
  readonly header: string;
  /** Record that is shown, where it is not the whole object. */
  readonly shown?: ObjectKind['shape'];
  /** Refuses an edit that the server would accept and not carry out. */
  readonly checkEdit?: (client: IncusClient, name: string, body: object) => Promise<void>;
}

export function editVerb(kind: ObjectKind, options: EditOptions): Command {
  return command({
    name: 'edit',
    usage: kind.usage,
    short: options.short ?? `Edit ${helpNounOf(kind)} configurations as YAML`,
    ...(options.example === undefined ? {} : { example: options.example }),
    arity: [kind.words, kind.words],
    flags: { ...targetOf(kind, 'edit'), ...rootChoiceOf(kind) },
    async run({ cli, args, flags }) {
      const { client, url, names } = await locate(kind, cli, args, memberOf(flags));
      await editObject<Configured>({
        client,
        url,
        putShape: kind.putShape,
        text: (value) => {
          options.check?.(value);
          return `${options.header}\n\n${yamlOf(value, options.shown ?? kind.shape)}`;
        },
        save: async (body, etag) => {
          kind.normalise?.(body);
          await options.checkEdit?.(client, names.at(-1)!, body);
          await client.put(url, body, { etag, query: queryOf(flags) });
        },
      });
    },
  });
}

interface RemoveOptions {
  /** As in "Profile p1 deleted". */
  readonly title: string;
  readonly short?: string;
  /** What is said of it, where that is not "<title> <name> deleted". */
  readonly said?: (name: string) => string;
  /** For a kind that one argument names: the command takes several, and does this after one that fails. */
  readonly several?: 'continue' | 'stop';
}

export function deleteVerb(kind: ObjectKind, options: RemoveOptions): Command {
  return command({
    name: 'delete',
    aliases: ['rm'],
    usage: options.several === undefined ? kind.usage : `${kind.usage}...`,
    short: options.short ?? `Delete ${helpNounOf(kind)}s`,
    arity: [kind.words, options.several === undefined ? kind.words : -1],
    flags: { ...targetOf(kind, 'delete') },
    async run({ cli, args, flags }) {
      const remove = async (words: readonly string[]): Promise<void> => {
        const { client, url, names } = await locate(kind, cli, words, memberOf(flags));
        await client.delete(url);
        const name = names.at(-1)!;
        if (!cli.quiet) printLine(options.said?.(name) ?? `${options.title} ${name} deleted`);
      };
      if (options.several === undefined) return remove(args);
      if (options.several === 'continue') return cli.forEachResource(args, (_resource, arg) => remove([arg]));
      await cli.resources(args);
      for (const arg of args) await remove([arg]);
    },
  });
}

interface RenameOptions {
  readonly title: string;
  readonly short?: string;
  /** The server does it in the background. */
  readonly operation?: boolean;
}

export function renameVerb(kind: ObjectKind, options: RenameOptions): Command {
  return command({
    name: 'rename',
    aliases: ['mv'],
    usage: `${kind.usage} <new-name>`,
    short: options.short ?? `Rename ${helpNounOf(kind)}s`,
    arity: [kind.words + 1, kind.words + 1],
    async run({ cli, args }) {
      const { client, url, names } = await locate(kind, cli, args);
      const name = args[kind.words]!;
      if (options.operation) await (await client.operation('POST', url, { name })).wait();
      else await client.post(url, { name });
      if (!cli.quiet) printLine(`${options.title} ${names.at(-1)!} renamed to ${name}`);
    },
  });
}
