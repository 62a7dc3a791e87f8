import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { homedir, userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { decodeText } from '@incus/base/text-encoding.js';
import { type EnvironmentAccess, environmentAccess, environmentUrls } from '@incus/client/environment-server.js';
import { CodedError } from '../coded-error.js';
import type { Entry, Node } from '../output/node.js';
import { yamlText } from '../output/yaml-writer.js';
import { ClientDefaults } from './client-defaults.js';
import { readConfigFile, type Remote, type StoredConfig } from './config-file.js';
import { RememberedReads } from './remembered-reads.js';
import { replaceFile } from './replace-file.js';

export type { Remote };

export const newRemote = (values: Partial<Remote>): Remote => ({
  addr: '',
  lastWorking: '',
  authType: '',
  keepAlive: 0,
  project: '',
  protocol: '',
  public: false,
  credentialsHelper: '',
  global: false,
  static: false,
  others: [],
  ...values,
});

const staticRemotes = (): Record<string, Remote> => ({ local: newRemote({ addr: 'unix://', static: true, protocol: 'incus' }) });
const defaultRemotes = (): Record<string, Remote> => ({
  images: newRemote({ addr: 'https://images.linuxcontainers.org', public: true, protocol: 'simplestreams' }),
  ...staticRemotes(),
});

/** The remote of `INCUS_URL` and `INCUS_TOKEN`. It is never saved. */
const ENVIRONMENT_REMOTE = 'environment';

type Env = Readonly<Record<string, string | undefined>>;

/** The user's home on Linux, macOS and Windows; empty if it does not exist. */
export function homeFolder(env: Env = process.env): string {
  if (env['HOME'] && existsSync(env['HOME'])) return env['HOME'];
  const home = accountHome();
  return existsSync(home) ? home : '';
}

function accountHome(): string {
  try {
    return userInfo().homedir || homedir();
  } catch (error) {
    // CI systems run jobs with user IDs that have no account.
    if ((error as NodeJS.ErrnoException).code === 'ERR_SYSTEM_ERROR') return '';
    throw error;
  }
}

/** `.config/incus` in the user's home on every system, as stock clients have it, or where INCUS_CONF says; empty when there is no home. */
export function configDir(env: Env = process.env): string {
  const expand = (path: string): string =>
    path.replace(/\$(?:\{(\w+)\}|(\w+))/g, (_all, braced?: string, bare?: string) => env[braced ?? bare!] ?? '');
  if (env['INCUS_CONF']) return expand(env['INCUS_CONF']);
  const home = homeFolder(env);
  return home === '' ? '' : join(home, '.config', 'incus');
}

/** What the user configured for this client: config.yml and the certificates beside it. */
export class ClientConfig {
  /** By name, in no particular order. */
  readonly remotes = new Map<string, Remote>();
  readonly aliases = new Map<string, string>();
  defaultRemote = 'local';
  defaults = new ClientDefaults();
  /** From `--project` or INCUS_PROJECT; goes before a remote's own project. */
  projectOverride = '';
  /** From `--debug`. */
  debug = false;
  remembered = new RememberedReads(false);
  private savedDefault = '';
  private others: readonly Entry[] = [];

  constructor(
    readonly dir: string,
    private readonly env: Env = process.env,
  ) {}

  get file(): string {
    return this.path('config.yml');
  }

  path(...parts: string[]): string {
    return join(this.dir, ...parts);
  }

  globalPath(...parts: string[]): string {
    return join(this.env['INCUS_GLOBAL_CONF'] || '/etc/incus', ...parts);
  }

  serverCertificatePath(remote: string): string {
    const file = join('servercerts', `${remote}.crt`);
    return this.remotes.get(remote)?.global ? this.globalPath(file) : this.path(file);
  }

  isFromEnvironment(remote: string): boolean {
    return remote === ENVIRONMENT_REMOTE && this.remotes.get(remote)?.static === true;
  }

  /** Undefined for all other remotes than that of the environment. */
  environmentAccess(remote: string): EnvironmentAccess | undefined {
    return this.isFromEnvironment(remote) ? environmentAccess(this.env) : undefined;
  }

  /** Base path, without extension, of the client certificate to present to a remote. */
  clientCertificateBase(remote: string): string {
    const own = this.path('clientcerts', remote);
    return existsSync(`${own}.crt`) && existsSync(`${own}.key`) ? own : this.path('client');
  }

  get hasClientCertificate(): boolean {
    return existsSync(this.path('client.crt')) && existsSync(this.path('client.key'));
  }

  /**
   * Splits `remote:name`.
   *
   * @throws Error when the part before the colon is not a remote.
   */
  parseRemote(raw: string): { remote: string; name: string } {
    const at = raw.indexOf(':');
    if (at < 0) return { remote: this.defaultRemote, name: raw };
    const remote = raw.slice(0, at);
    if (this.remotes.has(remote)) return { remote, name: raw.slice(at + 1) };
    // A colon inside a snapshot's name.
    if (remote.includes('/')) return { remote: this.defaultRemote, name: raw };
    throw new CodedError({ code: 'unknown-remote', word: remote }, `The remote "${remote}" doesn't exist`);
  }

  /** Writes config.yml. Remotes of the system and of the environment stay out. */
  save(): void {
    mkdirSync(dirname(this.file), { recursive: true, mode: 0o750 });
    replaceFile(this.file, this.toYaml());
  }

  toYaml(): string {
    const remotes = [...this.remotes].filter(([name, remote]) => !remote.global && !this.isFromEnvironment(name));
    const defaultRemote = this.isFromEnvironment(this.defaultRemote) ? this.savedDefault || 'local' : this.defaultRemote;
    const text = (value: string): Node => ({ kind: 'text', value });
    return yamlText({
      kind: 'map',
      ordered: true,
      entries: [
        { key: 'default-remote', node: text(defaultRemote) },
        { key: 'remotes', node: { kind: 'map', entries: remotes.map(([key, remote]) => ({ key, node: remoteNode(remote) })) } },
        { key: 'aliases', node: { kind: 'map', entries: [...this.aliases].map(([key, value]) => ({ key, node: text(value) })) } },
        ...this.defaults.stored(),
        ...this.others,
      ],
    });
  }

  /** Takes over what a file says; @param global marks its remotes and ignores all else. */
  private apply({ remotes, aliases, defaultRemote, others }: StoredConfig, global: boolean): void {
    for (const [name, stored] of remotes) {
      if (global && this.remotes.has(name)) continue;
      const remote = newRemote({ ...stored, global });
      if (!global && !remote.public && remote.authType === '') remote.authType = 'tls';
      this.remotes.set(name, remote);
    }
    if (global) return;
    for (const [name, value] of aliases) this.aliases.set(name, value);
    this.savedDefault = defaultRemote;
    const defaults = others.findLast(({ key }) => key === 'defaults')?.node;
    if (defaults?.kind === 'map') this.defaults = new ClientDefaults(defaults.entries);
    this.others = others.filter(({ key }) => key !== 'defaults');
  }

  /** Reads the configuration; without a file it is the built-in one. */
  static async load(env: Env = process.env): Promise<ClientConfig> {
    const config = new ClientConfig(configDir(env), env);
    const stored = config.dir === '' ? undefined : await readStored(config.file);
    if (stored === undefined) {
      for (const [name, remote] of Object.entries(defaultRemotes())) config.remotes.set(name, remote);
    } else {
      config.apply(stored, false);
      const global = await readStored(config.globalPath('config.yml'));
      if (global !== undefined) config.apply(global, true);
    }
    for (const [name, remote] of Object.entries(staticRemotes())) {
      config.remotes.set(name, { ...remote, project: config.remotes.get(name)?.project ?? '' });
    }
    for (const remote of config.remotes.values()) remote.protocol ||= 'incus';
    const urls = environmentUrls(env);
    if (urls !== undefined) {
      if (config.remotes.has(ENVIRONMENT_REMOTE))
        throw new Error(`INCUS_URL needs the name of the remote "${ENVIRONMENT_REMOTE}". Unset the variable, and rename that remote`);
      config.remotes.set(ENVIRONMENT_REMOTE, newRemote({ addr: urls.join(','), protocol: 'incus', authType: 'token', static: true }));
    }
    config.defaultRemote = env['INCUS_REMOTE'] || (urls && ENVIRONMENT_REMOTE) || config.savedDefault || 'local';
    return config;
  }
}

function remoteNode(remote: Remote): Node {
  const entry = (key: string, value: string): Entry[] => (value === '' ? [] : [{ key, node: { kind: 'text', value } }]);
  const keepAlive: Entry[] = remote.keepAlive === 0 ? [] : [{ key: 'keepalive', node: { kind: 'integer', value: remote.keepAlive } }];
  return {
    kind: 'map',
    ordered: true,
    entries: [
      { key: 'addr', node: { kind: 'text', value: remote.addr } },
      ...entry('last_working_address', remote.lastWorking),
      ...entry('auth_type', remote.authType),
      ...keepAlive,
      ...entry('project', remote.project),
      ...entry('protocol', remote.protocol),
      ...entry('credentials_helper', remote.credentialsHelper),
      { key: 'public', node: { kind: 'bool', value: remote.public } },
      ...remote.others,
    ],
  };
}

/** Undefined where there is no file. One that is not understood ends the command, so that it is never overwritten. */
async function readStored(path: string): Promise<StoredConfig | undefined> {
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw new Error(`Unable to read the configuration file: ${messageOf(error)}`, { cause: error });
  }
  try {
    return await readConfigFile(decodeText(bytes, path), path);
  } catch (error) {
    throw new Error(`Unable to decode the configuration: ${messageOf(error)}`, { cause: error });
  }
}
