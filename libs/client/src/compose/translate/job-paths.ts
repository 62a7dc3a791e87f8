/** The host paths of jobs and inactive services. No instance has a disk for them, so the server learns them with the files. */
import type { JobPath } from '@incus/api/server/stack-source.js';
import type { YamlValue } from '../yaml-value.js';
import { backupChoice } from './backup-choice.js';
import { isOfClient, localPath, writtenSourceOf } from './relative-paths.js';
import type { Stack } from './stack.js';

export const jobPathsOf = (stack: Stack): JobPath[] =>
  [...stack.inactiveServices].flatMap(([service, fields]) =>
    fields
      .get('volumes')
      .items()
      .flatMap((mount) => jobPathOf(stack, service, mount) ?? []),
  );

function jobPathOf(stack: Stack, service: string, mount: YamlValue): JobPath | undefined {
  const { isLocal, isClustered } = stack.server;
  const written = writtenSourceOf(mount, stack);
  // Elsewhere a relative path becomes a volume.
  const isOnHost = written.startsWith('/') || (isOfClient(written) && isLocal && !isClustered);
  if (!isOnHost || written.endsWith('.sock') || mount.get('read_only').flag()) return undefined;
  const source = written.startsWith('/') ? written : localPath(stack, written, mount.directory);
  return { service, source, backup: backupChoice(mount, written, { service, source, path: mount.get('target').text() }, stack) };
}
