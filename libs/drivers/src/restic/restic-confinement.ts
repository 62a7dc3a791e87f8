import { dirname, join } from 'node:path';
import { type Confinement, pathsIn } from '../host/programs/confinement.js';

/** Where the libraries of a back end look for credentials, in the home directory. */
const CREDENTIALS: Readonly<Record<string, readonly string[]>> = { s3: ['.aws', '.mc'], gs: ['.config/gcloud'], azure: ['.azure'] };

/**
 * restic keeps the user root. It takes a lock for stale if it cannot signal the lock's process, so as a different user it would remove
 * the lock of an administrator's restic. Repositories, caches and SSH keys belong to root as well.
 *
 * @param run What the command needs besides the repository.
 */
export async function resticConfinement(
  { url, variables }: { readonly url: string; readonly variables: Readonly<Record<string, string>> },
  home: string,
  { capabilities = [], writes = [], unixSockets = false }: Pick<Confinement, 'capabilities' | 'writes' | 'unixSockets'>,
): Promise<Confinement> {
  // restic signals the holder of a lock to see whether it lives. If that failed, `unlock` would remove the locks of running jobs.
  const local = { user: 'root', capabilities, writes, unixSockets, signals: true } as const;
  // A directory may belong to a different user.
  if (url.startsWith('/')) return { ...local, capabilities: [...capabilities, 'dac_override'], writes: [...writes, url] };
  const [backEnd = ''] = url.split(':');
  // The settings of ssh and rclone can name any key, agent, command or directory.
  if (backEnd === 'sftp' || backEnd === 'rclone')
    return {
      ...{ ...local, network: true, unixSockets: true, host: backEnd === 'sftp' ? 'read' : 'write' },
      capabilities: [...capabilities, backEnd === 'sftp' ? 'dac_read_search' : 'dac_override'],
      writes: [
        ...writes,
        ...(backEnd === 'sftp' ? [join(home, '.ssh/known_hosts')] : (await pathsIn([variables['RCLONE_CONFIG']])).map(dirname)),
      ],
    };
  const socket = /^rest:http\+unix:\/\/([^:]+)/.exec(url)?.[1];
  const named = await pathsIn([...Object.values(variables), socket]);
  const reads = [...named, ...(CREDENTIALS[backEnd] ?? []).map((name) => join(home, name))];
  return {
    ...local,
    network: true,
    unixSockets: unixSockets || socket !== undefined,
    capabilities: named.length === 0 ? capabilities : [...capabilities, 'dac_override'],
    reads,
  };
}
