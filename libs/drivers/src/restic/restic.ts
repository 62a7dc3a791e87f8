import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { SecretRemover } from '@incus/base/secret-remover.js';
import { quote } from '@incus/api/values/go-text.js';
import { ifPresent } from '../host/files/if-present.js';
import type { Confinement } from '../host/programs/confinement.js';
import { start } from '../host/programs/process.js';
import { mkdir, readFile, rm, writeFile } from '../host/lanes/files.js';
import { complaintOf, Complaints, failedBy, ResticFault, Retries } from './restic-complaints.js';
import { resticConfinement } from './restic-confinement.js';
import type { ResticProgram } from './restic-program.js';
import { cacheFlags, isUnwritable, makeRunFolder } from './full-disk.js';

/** How this server runs restic. */
export interface ResticHost {
  readonly program: ResticProgram;
  /** Only root can enter it. Each run has a directory in it. */
  readonly scratch: string;
  readonly cache: string;
  /** The directories in which the daemon mounts volumes. */
  readonly mountFolders?: readonly string[];
  /** PATH, proxies and the like. */
  readonly env: Readonly<Record<string, string>>;
}

export interface RepositoryAccess {
  /** For messages. */
  readonly name: string;
  readonly url: string;
  readonly password: string;
  /** Each new snapshot gets these too. */
  readonly tags: readonly string[];
  /** Credentials and settings of the back end. */
  readonly variables: Readonly<Record<string, string>>;
  /** PEM. Empty: the system's. */
  readonly authority: string;
  /** Empty: those of root. */
  readonly sshKey: string;
  readonly knownHosts: string;
  /** Bytes a second; 0: no limit. */
  readonly uploadRate: number;
  readonly downloadRate: number;
}

/** What a run needs besides the repository. */
export interface Prepared extends Pick<Confinement, 'capabilities' | 'writes' | 'unixSockets'> {
  /** A command that runs restic. */
  readonly prefix?: readonly string[];
  /** Ends what the preparation began. */
  readonly end?: () => Promise<void>;
}

export interface ResticRun {
  readonly signal: AbortSignal;
  /** Writes standard input in each attempt. When it fails, restic is stopped. @param ended Aborts when restic has ended. */
  readonly input?: (stdin: Writable, folder: string, ended: AbortSignal) => Promise<void>;
  /** Reads standard output to its end. When it fails, restic is stopped. Default: the output is dropped. */
  readonly output?: (stdout: Readable) => Promise<void>;
  /** Gets each line of standard error. @throws to stop restic */
  readonly onComplaint?: (text: string, isOfFile: boolean) => void;
  /** Fills the run's directory, which is its working directory. */
  readonly prepare?: (folder: string) => Promise<Prepared>;
  readonly env?: Readonly<Record<string, string>>;
  /** How long it waits for the lock of the repository. Default: 6 hours. */
  readonly lockPatienceMs?: number | undefined;
  readonly onLocked?: () => void;
  readonly limits?: 'upload' | 'download';
}

/** Long enough for a prune, and for the lock of a lost server to become stale. */
const LOCK_PATIENCE_MS = 6 * 3600_000;
const LOCK_PAUSE_MS_MAX = 30_000;
/** After SIGTERM restic removes its lock, which a silent back end can hold up. */
const KILL_AFTER_MS = 5_000;
/** restic may end before it has passed on why ssh failed. */
const SSH_LOG = 'ssh.log';

/** Runs restic on one repository. */
export class Restic {
  readonly shown: string;
  readonly tags: readonly string[];
  /** Undefined unless the repository is a directory of this server. */
  readonly directory: string | undefined;
  private readonly secrets: SecretRemover;

  constructor(
    readonly host: ResticHost,
    private readonly access: RepositoryAccess,
  ) {
    this.shown = `Backup repository ${quote(access.name)}`;
    this.tags = access.tags;
    this.directory = access.url.startsWith('/') ? access.url : undefined;
    const hidden = Object.entries(access.variables).filter(([name]) => /KEY|SECRET|PASSWORD|TOKEN|SAS/.test(name));
    this.secrets = new SecretRemover([access.password, ...hidden.map(([, value]) => value)], '[secret]');
  }

  /** Waits while others have locked the repository, and removes the locks of dead processes. @throws ResticFault */
  async run(args: readonly string[], options: ResticRun): Promise<void> {
    const { signal, lockPatienceMs = LOCK_PATIENCE_MS } = options;
    const deadlineMs = performance.now() + lockPatienceMs;
    for (let pauseMs = 0; ; pauseMs = Math.min(pauseMs * 2 + 500, LOCK_PAUSE_MS_MAX)) {
      try {
        return await this.attempt(args, options);
      } catch (error) {
        if (!failedBy(error, 'locked') || performance.now() >= deadlineMs) throw error;
      }
      options.onLocked?.();
      await pause(pauseMs, undefined, { signal });
      await this.attempt(['unlock'], { signal });
    }
  }

  /** As {@link run}. @returns standard output @throws Fault when that is longer than `bytesMax` */
  async output(args: readonly string[], options: Omit<ResticRun, 'output'>, bytesMax: number): Promise<Buffer> {
    let chunks: Buffer[] = [];
    const output = async (stdout: Readable): Promise<void> => {
      chunks = [];
      let bytes = 0;
      for await (const chunk of stdout as AsyncIterable<Buffer>) {
        if ((bytes += chunk.length) > bytesMax)
          throw new Fault('internal', `${this.shown}: the answer to "restic ${args[0]}" has more than ${bytesMax} bytes`);
        chunks.push(chunk);
      }
    };
    await this.run(args, { ...options, output });
    return Buffer.concat(chunks);
  }

  private async attempt(args: readonly string[], options: ResticRun): Promise<void> {
    options.signal.throwIfAborted();
    const folder = await makeRunFolder(this.host.scratch);
    try {
      const flags = [...(await this.connectionFlags(folder)), ...this.limitFlags(options.limits)];
      await this.makeDirectories(args);
      flags.push(...(await cacheFlags(this.host.cache)));
      const prepared = (await options.prepare?.(folder)) ?? {};
      try {
        await this.execute([...flags, ...args], folder, prepared, options);
      } finally {
        await prepared.end?.();
      }
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  }

  /** In its sandbox restic has only the directories that exist. */
  private async makeDirectories([command]: readonly string[]): Promise<void> {
    await mkdir(this.host.cache, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
      if (!isUnwritable(error)) throw error;
    });
    if (command !== 'init' || this.directory === undefined) return;
    await mkdir(this.directory, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
      throw new ResticFault('other', `${this.shown} cannot be created: ${messageOf(error)}`);
    });
  }

  private async execute(args: readonly string[], folder: string, prepared: Prepared, options: ResticRun): Promise<void> {
    const { host, access } = this;
    const env = {
      ...host.env,
      ...access.variables,
      ...{ RESTIC_REPOSITORY: access.url, RESTIC_PASSWORD: access.password, RESTIC_FEATURES: host.program.features },
      ...{ RESTIC_CACHE_DIR: host.cache, RESTIC_PROGRESS_FPS: '2', TMPDIR: folder, LC_ALL: 'C.UTF-8' },
      ...options.env,
    };
    const confinement = await resticConfinement(access, host.env['HOME'] ?? '/root', {
      ...prepared,
      writes: [folder, host.cache, ...(prepared.writes ?? [])],
    });
    const program = await start([host.program.path, ...args], { env, cwd: folder, prefix: prepared.prefix ?? [], confinement });
    let stopped: { readonly reason: unknown } | undefined;
    let killer: NodeJS.Timeout | undefined;
    const stop = (reason: unknown): void => {
      if (stopped !== undefined) return;
      stopped = { reason };
      program.kill('SIGTERM');
      killer = setTimeout(() => {
        program.kill('SIGKILL');
        // Its ssh may still have them open.
        for (const stream of [program.stdout, program.stderr]) stream.destroy();
      }, KILL_AFTER_MS);
    };
    const abort = (): void => stop(options.signal.reason);
    options.signal.addEventListener('abort', abort);
    if (options.signal.aborted) abort();
    const [complaints, retries] = [new Complaints(), new Retries(this.shown)];
    createInterface({ input: program.stderr }).on('line', (line) => {
      const { text, isOfFile } = complaintOf(this.secrets.removeFrom(line));
      try {
        if (retries.note(text, performance.now())) return;
        complaints.add(text);
        options.onComplaint?.(text, isOfFile);
      } catch (error) {
        stop(error);
      }
    });
    try {
      const read = (options.output?.(program.stdout) ?? Promise.resolve()).catch(stop).finally(() => program.stdout.resume());
      const ended = new AbortController();
      const written = (options.input?.(program.stdin, folder, ended.signal) ?? Promise.resolve())
        // If restic has gone first, its own complaint says why.
        .catch((error: unknown) => void (ended.signal.aborted || program.stdin.errored !== null || stop(error)))
        .finally(() => program.stdin.end());
      const [exitCode] = await Promise.all([program.exited.finally(() => ended.abort()), read, written]);
      if (stopped !== undefined) throw stopped.reason;
      if (exitCode === 0) return;
      const sshLog = (await ifPresent(readFile(join(folder, SSH_LOG), 'utf8'))) ?? '';
      for (const line of sshLog.trim().split('\n').slice(-2)) complaints.add(line.trim());
      throw complaints.fault(this.shown, exitCode);
    } finally {
      options.signal.removeEventListener('abort', abort);
      clearTimeout(killer);
    }
  }

  private async connectionFlags(folder: string): Promise<string[]> {
    const { authority, sshKey, knownHosts, url } = this.access;
    const file = async (name: string, text: string): Promise<string> => {
      await writeFile(join(folder, name), `${text.replaceAll('\r', '').trim()}\n`, { mode: 0o600 });
      return join(folder, name);
    };
    if (!url.startsWith('sftp:')) return authority === '' ? [] : ['--cacert', await file('authority', authority)];
    const settings = [
      ...['BatchMode yes', 'ConnectTimeout 20', 'ServerAliveInterval 15', 'ControlPath none'],
      ...(sshKey === '' ? [] : [`IdentityFile "${await file('key', sshKey)}"`, 'IdentitiesOnly yes']),
      ...(knownHosts === '' ? [] : [`UserKnownHostsFile "${await file('hosts', knownHosts)}"`, 'StrictHostKeyChecking yes']),
      // The first value of a setting wins.
      ...['Include ~/.ssh/config', 'Include /etc/ssh/ssh_config'],
    ];
    return ['-o', `sftp.args=-E '${join(folder, SSH_LOG)}' -F '${await file('ssh_config', settings.join('\n'))}'`];
  }

  private limitFlags(direction: ResticRun['limits']): string[] {
    const rate = direction === undefined ? 0 : this.access[`${direction}Rate`];
    return rate === 0 ? [] : [`--limit-${direction}`, String(Math.ceil(rate / 1024))];
  }
}

/** For {@link ResticRun.output}. */
export const eachLine =
  (onLine: (line: string) => void) =>
  async (stdout: Readable): Promise<void> => {
    const lines = createInterface({ input: stdout });
    // A stream that is destroyed has no end.
    stdout.once('close', () => lines.close());
    for await (const line of lines) onLine(line);
  };
