import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { IncusClient } from '@incus/client/incus-client.js';
import { ClientConfig, homeFolder } from '../config/client-config.js';
import { imageServer, instanceServer, isInstanceServer } from '../config/connect.js';
import { RememberedReads } from '../config/remembered-reads.js';
import type { FlagValues } from './flags.js';
import type { GLOBAL_FLAGS } from './global-flags.js';
import { quoted } from '../output/go-text.js';
import { forEachNamed } from './each-name.js';

/** Something the user named: an object on a remote, or the remote itself when `name` is empty. */
export interface Resource {
  readonly remote: string;
  readonly name: string;
  readonly client: IncusClient;
}

/** One run of the program: its global flags, its configuration, its connections. */
export class Cli {
  /** What the process ends with. Set by `exec`, which passes on the command's. */
  exitCode = 0;
  private readonly servers = new Map<string, Promise<IncusClient>>();

  constructor(
    readonly flags: FlagValues<typeof GLOBAL_FLAGS>,
    readonly config: ClientConfig,
  ) {}

  get quiet(): boolean {
    return this.flags.quiet;
  }

  /** Without those that have only images: no command can be sent to them. */
  get usedRemotes(): string[] {
    return [...this.servers.keys()].filter((name) => isInstanceServer(this.config.remotes.get(name)));
  }

  /** The connection to a remote; one per process. */
  server(remote: string): Promise<IncusClient> {
    let server = this.servers.get(remote);
    if (server === undefined) {
      server = instanceServer(this.config, remote);
      this.servers.set(remote, server);
    }
    return server;
  }

  /** Like server(), for remotes that may only have images. The instance connection is used where it exists. */
  imageServer(remote: string): Promise<IncusClient> {
    return this.servers.get(remote) ?? imageServer(this.config, remote, () => this.cacheDir());
  }

  /** Splits `remote:name` and connects. */
  async resource(raw: string): Promise<Resource> {
    const { remote, name } = this.config.parseRemote(raw);
    return { remote, name, client: await this.server(remote) };
  }

  /** For an argument that is only `remote:`, or empty. */
  remoteName(raw: string): string {
    const { remote, name } = this.config.parseRemote(raw);
    if (name !== '') throw new Error(`Unexpected argument ${quoted(raw)}: the name of a remote ends with a colon`);
    return remote;
  }

  /** As {@link remoteName}, and connects. */
  async remote(raw: string): Promise<Resource> {
    const remote = this.remoteName(raw);
    return { remote, name: '', client: await this.server(remote) };
  }

  resources(raws: readonly string[]): Promise<Resource[]> {
    return Promise.all(raws.map((raw) => this.resource(raw)));
  }

  /** Calls `work` as {@link forEachNamed} does. An unknown remote stops the command before the first call. */
  async forEachResource(raws: readonly string[], work: (resource: Resource, raw: string) => Promise<void>): Promise<void> {
    const named = await Promise.all(raws.map(async (text) => ({ text, resource: await this.resource(text) })));
    await forEachNamed(named, ({ resource, text }) => work(resource, text));
  }

  static async start(flags: FlagValues<typeof GLOBAL_FLAGS>): Promise<Cli> {
    const config = await ClientConfig.load().catch((error: Error) => {
      throw new Error(`Failed to load configuration: ${error.message}`, { cause: error });
    });
    config.projectOverride = flags.project || (process.env['INCUS_PROJECT'] ?? '');
    if (flags['force-local'] && config.isFromEnvironment(config.defaultRemote)) config.defaultRemote = 'local';
    config.debug = flags.debug;
    config.remembered = new RememberedReads(flags.stale);
    return new Cli(flags, config);
  }

  /** Where downloads are kept between runs; undefined when it cannot be created. */
  cacheDir(): string | undefined {
    const home = homeFolder();
    const dir = process.env['INCUS_CACHE'] || (home === '' ? '' : join(home, '.cache', 'incus'));
    if (dir === '') return undefined;
    try {
      mkdirSync(dir, { recursive: true, mode: 0o700 });
      return dir;
    } catch {
      return undefined; // a cache is a convenience
    }
  }
}
