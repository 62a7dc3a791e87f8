/** Whether backups and rollbacks include a host path. */
import { STACK_DATA_EXTENSION, type StackDisk } from '@incus/api/server/stack-data.js';
import { COPY_LIMIT } from '../load/files.js';
import type { YamlValue } from '../yaml-value.js';
import { requireKnownKeys } from './known-keys.js';
import type { Stack } from './stack.js';
import { contains, isRelative, localPath } from './relative-paths.js';

const ADVICE = 'Choose with "x-incus: {backup: true}" or "false" on the mount';

/** @param written The source as the file has it. @returns The value of `source.backup`; empty if nobody has chosen */
export function backupChoice(
  mount: YamlValue,
  written: string,
  { service, path, source }: Pick<StackDisk, 'service' | 'path' | 'source'>,
  stack: Stack,
): string {
  const { server, files } = stack;
  const { data } = stack.layout;
  requireKnownKeys(mount.get('x-incus'), ['backup', 'shared']);
  const chosen = mount.get('x-incus').get('backup');
  if (data === undefined) {
    if (chosen.isGiven) files.warn(chosen.problem(`ignored, because the server lacks the API extension "${STACK_DATA_EXTENSION}"`));
    return '';
  }
  if (chosen.isGiven) return String(chosen.flag());
  const disks = data.disks.filter((disk) => disk.source === source);
  const former = disks.find((disk) => disk.service === service && disk.path === path) ?? disks[0];
  const kept = former?.backup || data.job_paths?.find((one) => one.source === source)?.backup;
  if (kept) return kept;
  if (!isRelative(written) || data.restricted) return '';
  const leaveOut = (reason: string): string => {
    files.warn(mount.problem(`backups and rollbacks leave out ${source}, because ${reason}. ${ADVICE}`));
    return '';
  };
  // A rollback would take back the Compose file, and the user's work beside it.
  if (contains(localPath(stack, written, mount.directory), localPath(stack, '.'))) return leaveOut('it contains the files of the stack');
  const extent = server.isLocal ? files.trees?.extentOf(source) : undefined;
  if (extent === 'small') return 'true';
  if (extent === 'special') return '';
  return leaveOut(extent === 'large' ? `it has more than ${COPY_LIMIT.text}` : 'its size is not known here');
}
