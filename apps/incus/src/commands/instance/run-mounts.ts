/** The flags of `incus run` that give a job volumes, caches and files. */
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { RunCopyOut, RunDirectory } from '@incus/client/runs/run-files.js';
import type { RunCacheOptions, RunVolume } from '@incus/client/runs/run-storage.js';
import { type FlagValues, listFlag } from '../../cli/flags.js';
import { ifFound } from '../../cli/if-found.js';
import { quoted } from '../../output/go-text.js';

export const MOUNT_FLAGS = {
  volume: listFlag('Directory to copy in and back, as ./DIR:PATH[:ro], or custom volume, as [POOL/]NAME:PATH[:ro]. Also -v'),
  cache: listFlag('Volume that is created at its first use on each member, as [POOL/]NAME:PATH[:SIZE]'),
  'copy-out': listFlag('File or directory to copy into a local directory after the command, as PATH:DIR'),
};

export interface Mounts {
  readonly volumes: RunVolume[];
  readonly directories: RunDirectory[];
  readonly caches: RunCacheOptions[];
  readonly copyOut: RunCopyOut[];
}

/** `SOURCE:PATH[:OPTION]`. The source may begin with a drive of Windows. */
const MOUNT = /^((?:[A-Za-z]:\\)?[^:]+):(\/[^:]*)(?::([^:]+))?$/;
const LOCAL = /^(?:[./\\~]|[A-Za-z]:)/;

/** `-v` is `--verbose` in every command. Only before a mount does it mean what it does in Docker. */
export function withDockerVolumes(argv: readonly string[]): string[] {
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length;
  // Without `--`, a word such as `./job.sh` is the command.
  const isMount = (word = ''): boolean => /^[^-].*:\//.test(word) || (end < argv.length && /^[./]/.test(word));
  return argv.map((word, at) => (word === '-v' && at < end && isMount(argv[at + 1]) ? '--volume' : word));
}

export function mountsOf(flags: FlagValues<typeof MOUNT_FLAGS>): Mounts {
  const mounts: Mounts = { volumes: [], directories: [], caches: [], copyOut: [] };
  for (const text of flags.volume ?? []) {
    const [, source = '', inside, option = 'rw'] = MOUNT.exec(text) ?? [];
    if (inside === undefined || !['ro', 'rw'].includes(option))
      throw new Error(`Invalid --volume ${quoted(text)}: use ./DIR:/PATH or VOLUME:/PATH, and :ro or :rw at the end`);
    if (source.startsWith('~')) throw new Error(`Invalid --volume ${quoted(text)}: write $HOME instead of ~`);
    const place = { path: inside, readOnly: option === 'ro' };
    if (LOCAL.test(source)) mounts.directories.push({ local: source, ...place });
    else mounts.volumes.push({ ...volumeOf(source), ...place });
  }
  for (const text of flags.cache ?? []) {
    const [, source = '', inside, size] = MOUNT.exec(text) ?? [];
    if (inside === undefined || LOCAL.test(source) || /^\D/.test(size ?? ''))
      throw new Error(`Invalid --cache ${quoted(text)}: use NAME:/PATH, or NAME:/PATH:SIZE with a size such as 5GiB`);
    mounts.caches.push({ ...volumeOf(source), path: inside, size });
  }
  for (const text of flags['copy-out'] ?? []) {
    const [, inside, local] = /^(\/[^:]*):(.+)$/.exec(text) ?? [];
    if (inside === undefined || local === undefined) throw new Error(`Invalid --copy-out ${quoted(text)}: use /PATH:DIR`);
    mounts.copyOut.push({ path: inside, local });
  }
  return mounts;
}

function volumeOf(source: string): Pick<RunVolume, 'pool' | 'name'> {
  const at = source.indexOf('/');
  return at < 0 ? { name: source } : { pool: source.slice(0, at), name: source.slice(at + 1) };
}

/** `-p` names a profile. @throws Error for Docker's `-p PORT:PORT`, unless a profile has that name */
export async function refusePorts(client: IncusClient, profiles: readonly string[]): Promise<void> {
  for (const name of profiles) {
    const port = /^(?:.*:)?(\d+(?:-\d+)?)(?:\/(?:tcp|udp))?$/.exec(name)?.[1];
    if (port === undefined || (await ifFound(client.get(path`/1.0/profiles/${name}`))) !== undefined) continue;
    throw new Error(
      `-p names a profile, and ${quoted(name)} is none. To reach a port, give the run --name NAME and use "incus port-forward NAME ${port} LOCAL_PORT". ` +
        'To publish one on the server, use a profile with a proxy device',
    );
  }
}
