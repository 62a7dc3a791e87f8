import { mkdir } from '../../host/lanes/files.js';
import { change, runStep } from '../../host/lanes/steps.js';
import { runOk } from '../../host/programs/process.js';
import { rootOf } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { ApplicationFiles } from './application-files.js';
import type { NameFiles } from './application-names.js';

/** What a container can add to its three files together. */
const SPARE_BYTES = 1024 ** 2;

/**
 * Creates the files of the host that an application container writes to. It owns them, but neither their directory nor their tmpfs, so it
 * can replace none and fill no disk. `MadeSources.removeAll` removes them.
 */
export async function makeWritableFiles({ idmap, init }: ContainerSpec, files: ApplicationFiles, names: NameFiles): Promise<void> {
  const { uid, gid } = rootOf(idmap);
  const bytes = SPARE_BYTES + Buffer.byteLength(names.hosts);
  const options = `nosuid,nodev,noexec,mode=710,gid=${gid},size=${bytes},nr_inodes=64`;
  await mkdir(files.writable, { recursive: true, mode: 0o700 });
  await runOk(['mount', '-t', 'tmpfs', '-o', options, '--', 'tmpfs', files.writable]);
  const changes = (['hosts', 'hostname', 'resolvConf'] as const).flatMap((name) => [
    change.writeFile(files[name], names[name]),
    change.chmod(files[name], 0o644),
    change.chown(files[name], uid, gid),
  ]);
  if (init.application?.hasTerminal === false) {
    await runOk(['mkfifo', '--mode=600', '--', files.output]);
    changes.push(change.chown(files.output, uid, gid));
  }
  await runStep(...changes);
}
