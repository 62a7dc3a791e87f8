import { stat } from '../lanes/files.js';
import { run } from '../programs/process.js';

const DEADLINE_MS = 5_000;
const OTHERS_WRITE = 0o002;

/** `unknown`: the host has no such user, or its directory service is down. */
export type Standing = 'admitted' | 'excluded' | 'unknown';

/** Whether a user who logs in now could connect to a Unix socket. @param name As `userOfPeer` has it. */
export async function standingOf(name: string, socket: string): Promise<Standing> {
  const { uid: owner, gid, mode } = await stat(socket);
  if (['root', `uid=${owner}`].includes(name) || (mode & OTHERS_WRITE) !== 0) return 'admitted';
  const idsOf = async (flag: string): Promise<number[]> => {
    const { exitCode, stdout } = await run(['id', flag, '--', name.replace(/^uid=/, '')], { timeoutMs: DEADLINE_MS });
    return exitCode === 0 ? stdout.trim().split(' ').map(Number) : [];
  };
  const [[uid], groups] = await Promise.all([idsOf('-u'), idsOf('-G')]);
  if (uid === 0 || uid === owner || groups.includes(gid)) return 'admitted';
  return groups.length === 0 ? 'unknown' : 'excluded';
}
