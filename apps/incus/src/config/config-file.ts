import { invalid, messageOf } from '@incus/base/fault.js';
import { isNull, lineAt, truthOf, type YamlEntry, type YamlMap, type YamlNode } from '@incus/base/yaml-node.js';
import type { Entry, Node } from '../output/node.js';
import { readPlainYaml } from './plain-yaml.js';

/** A server the user knows by name. */
export interface Remote {
  /** `unix://`, `unix://PATH`, or an https URL. Commas separate several. */
  addr: string;
  /** Which of several addresses answered last. */
  lastWorking: string;
  /** tls, oidc or token; empty where neither applies. */
  authType: string;
  /** Seconds; 0 is off. */
  keepAlive: number;
  project: string;
  /** incus, simplestreams or oci. */
  protocol: string;
  public: boolean;
  /** A program that returns the credentials of an OCI registry, as Docker's helpers do. Empty: none. */
  credentialsHelper: string;
  /** From the system-wide configuration, not the user's. */
  global: boolean;
  /** Built in, cannot be changed. */
  static: boolean;
  /** What other clients keep in the same file: written back as it was. */
  others: readonly Entry[];
}

/** What config.yml says. */
export interface StoredConfig {
  readonly remotes: readonly (readonly [name: string, remote: Partial<Remote>])[];
  readonly aliases: readonly (readonly [name: string, command: string])[];
  /** Empty when it does not say. */
  readonly defaultRemote: string;
  /** What other clients keep in there. */
  readonly others: readonly Entry[];
}

/**
 * Reads a client's configuration. Refuses unknown content, because many commands rewrite the file and would lose it.
 *
 * @throws Fault `invalid` that names the line
 */
export async function readConfigFile(text: string, path: string): Promise<StoredConfig> {
  const reader = new ConfigReader((line, what) => invalid(`${path}: line ${line}: ${what}`), text);
  const plain = readPlainYaml(text);
  if (plain !== undefined) return reader.config(plain);
  const { parseYaml } = await import('@incus/base/yaml-document.js');
  let root: YamlNode | undefined;
  try {
    ({ root } = parseYaml(text));
  } catch (error) {
    throw invalid(`${path}: ${messageOf(error)}`);
  }
  return reader.config(root);
}

class ConfigReader {
  constructor(
    private readonly problem: (line: number, what: string) => Error,
    private readonly text: string,
  ) {}

  config(root: YamlNode | undefined): StoredConfig {
    const remotes: [string, Partial<Remote>][] = [];
    const aliases: [string, string][] = [];
    const others: Entry[] = [];
    let defaultRemote = '';
    // Said twice, the later one counts, and maps add up. People append to this file.
    for (const { key, value } of this.entries(root, 'the file')) {
      const name = this.textOf(key, 'a key');
      if (name === 'remotes') {
        for (const one of this.entries(value, '"remotes"')) remotes.push(this.remote(one));
      } else if (name === 'aliases') {
        for (const one of this.entries(value, '"aliases"')) {
          const alias = this.textOf(one.key, 'an alias');
          aliases.push([alias, this.textOf(one.value, `alias "${alias}"`)]);
        }
      } else if (name === 'default-remote') {
        defaultRemote = this.textOf(value, '"default-remote"');
      } else {
        others.push({ key: name, node: this.kept(value) });
      }
    }
    return { remotes, aliases, defaultRemote, others };
  }

  private remote({ key, value }: YamlEntry): [string, Partial<Remote>] {
    const name = this.textOf(key, 'the name of a remote');
    const remote: Partial<Remote> = {};
    const others: Entry[] = [];
    for (const field of this.entries(value, `remote "${name}"`)) {
      const what = this.textOf(field.key, `a field of remote "${name}"`);
      const text = (): string => this.textOf(field.value, `"${what}" of remote "${name}"`);
      if (what === 'addr') remote.addr = text();
      else if (what === 'last_working_address') remote.lastWorking = text();
      else if (what === 'auth_type') remote.authType = text();
      else if (what === 'project') remote.project = text();
      else if (what === 'protocol') remote.protocol = text();
      else if (what === 'keepalive') remote.keepAlive = this.seconds(field.value, name);
      else if (what === 'credentials_helper') remote.credentialsHelper = text();
      else if (what === 'public') remote.public = this.truth(field.value, name);
      else others.push({ key: what, node: this.kept(field.value) });
    }
    return [name, { ...remote, others }];
  }

  private entries(node: YamlNode | undefined, what: string): YamlMap['entries'] {
    if (node === undefined || isNull(node)) return [];
    if (node.kind === 'map') return node.entries;
    throw this.wrong(node, `${what} must be a map of "name: value", with a space after the colon`);
  }

  private textOf(node: YamlNode, what: string): string {
    if (node.kind !== 'scalar') throw this.wrong(node, `${what} must be text`);
    return isNull(node) ? '' : node.text;
  }

  private seconds(node: YamlNode, remote: string): number {
    const text = this.textOf(node, `"keepalive" of remote "${remote}"`);
    if (!/^\d*$/.test(text)) throw this.wrong(node, `"keepalive" of remote "${remote}" must be a number of seconds`);
    return Number(text);
  }

  private truth(node: YamlNode, remote: string): boolean {
    if (isNull(node)) return false;
    // Also in quotes, as scripts write it.
    const truth = node.kind === 'scalar' ? truthOf({ text: node.text, plain: true }) : undefined;
    if (truth === undefined) throw this.wrong(node, `"public" of remote "${remote}" must be true or false`);
    return truth;
  }

  /** As it was, for the writer. */
  private kept(node: YamlNode): Node {
    if (node.kind === 'list') return { kind: 'list', items: node.items.map((item) => this.kept(item)) };
    if (node.kind === 'map') {
      const entries = node.entries.map(({ key, value }) => ({ key: this.textOf(key, 'a key'), node: this.kept(value) }));
      return { kind: 'map', ordered: true, entries };
    }
    if (isNull(node)) return { kind: 'null' };
    const truth = truthOf(node);
    if (truth !== undefined) return { kind: 'bool', value: truth };
    return node.plain && /^-?(?:0|[1-9]\d{0,14})$/.test(node.text)
      ? { kind: 'integer', value: Number(node.text) }
      : { kind: 'text', value: node.text };
  }

  private wrong(node: YamlNode, what: string): Error {
    return this.problem(lineAt(this.text, node.at), what);
  }
}
