import { dirname } from 'node:path';
import { mkdir, open, readFile, realpath, rename, rm, stat } from '../lanes/files.js';
import { ifPresent } from './if-present.js';

/**
 * Changes a file that a program reads at boot. After a crash or with a full disk it is whole. It keeps its owner, its mode, the bytes
 * that `edit` leaves alone, and a symbolic link to it.
 * @param edit Undefined stands for a missing file, in both directions.
 */
export async function editConfigFile(link: string, edit: (text: string | undefined) => string | undefined): Promise<void> {
  const path = (await ifPresent(realpath(link))) ?? link;
  const before = await ifPresent(readFile(path, 'latin1'));
  const after = edit(before);
  if (after === before) return;
  if (after === undefined) return rm(link);
  const former = await ifPresent(stat(path));
  const temporary = `${path}.incus-new`;
  await mkdir(dirname(path), { recursive: true });
  const file = await open(temporary, 'w', 0o600);
  try {
    if (former !== undefined) await file.chown(former.uid, former.gid);
    await file.chmod(former?.mode ?? 0o644);
    await file.writeFile(after, 'latin1');
    await file.sync();
    await rename(temporary, path);
  } finally {
    await file.close();
    await rm(temporary, { force: true });
  }
}
