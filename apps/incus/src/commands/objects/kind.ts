import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import type { ShapeName } from '../../output/shapes.js';

/**
 * A kind of object that has a name, a configuration and a description. What is said here about it is all that the
 * verbs of verbs.ts need: get, set, unset, show, edit, rename and delete are the same for all of them.
 */
export interface ObjectKind {
  /** As in "Missing profile name". */
  readonly noun: string;
  /** As in "Get the key as a storage property", where that is not the noun. */
  readonly propertyNoun?: string;
  /** As in 'The property "x" does not exist on the storage pool "y"', where that is not the noun. */
  readonly longNoun?: string;
  /** What the help calls it, where that is not the noun. */
  readonly helpNoun?: string;
  /** The message when the name is missing, where it is not "Missing <noun> name". */
  readonly missing?: string;
  /** Arguments that name one, for example `[<remote>:]<pool> <bucket>`. */
  readonly usage: string;
  /** How many arguments that are. The first one carries the remote. */
  readonly words: 1 | 2 | 3;
  /** What to say when the second or third argument is empty. */
  readonly emptyWords?: readonly string[];
  /** The API extension that the server must have. */
  readonly extension?: string;
  /** Record of the whole object, and of what may be written back. */
  readonly shape: ShapeName;
  readonly putShape: ShapeName;
  readonly url: (names: readonly string[]) => string;
  /** Brings what the user wrote into the form the server keeps, before it is sent. */
  readonly normalise?: (body: object) => void;
  /** Verbs that take `--target`. */
  readonly targets?: readonly Verb[];
  /** A change can make the roles in it as good as root, so the commands have `--allow-root`. */
  readonly confinesRoles?: boolean;
}

export type Verb = 'get' | 'set' | 'unset' | 'show' | 'edit' | 'delete';

/** What every such object has. */
export interface Configured {
  config: ConfigMap;
  description: string;
  used_by?: string[];
}

export interface Located {
  readonly client: IncusClient;
  readonly remote: string;
  readonly names: readonly string[];
  readonly url: string;
}

/** Finds out which object the first arguments name. */
export async function locate(kind: ObjectKind, cli: Cli, args: readonly string[], target = ''): Promise<Located> {
  const { client, remote, name } = await cli.resource(args[0]!);
  if (name === '') throw new Error(kind.missing ?? `Missing ${kind.noun} name`);
  const names = [name, ...args.slice(1, kind.words)];
  const empty = names.indexOf('');
  if (empty > 0 && kind.emptyWords !== undefined) throw new Error(kind.emptyWords[empty - 1]);
  if (kind.extension !== undefined) await client.requireExtension(kind.extension);
  return { client: target === '' ? client : client.useTarget(target), remote, names, url: kind.url(names) };
}

export const helpNounOf = (kind: ObjectKind): string => kind.helpNoun ?? kind.longNoun ?? kind.noun;
