/**
 * LXC starts a container that is restored as it starts any other, but with a stand-in as its first process (decision 151). So the guest
 * gets its cgroups, limits, device filter, NICs, console and hooks by the one way that a start has.
 */
import { join } from 'node:path';
import { chmod, chown, constants, copyFile, rm, writeFile } from '../../../host/lanes/files.js';
import { runOk } from '../../../host/programs/process.js';
import { rootOf } from '../../spec/id-range.js';
import type { NicSpec } from '../../spec/nic.js';
import { fileMount } from '../application-start.js';
import { type LxcConfigInput, mountEntry, renderLxcConfig } from '../lxc-config.js';
import type { LxcPaths } from '../lxc-start.js';

const PROGRAM = '/dev/.stand-in';

export const statusPipeOf = ({ devicesDir }: LxcPaths, key: string): string => join(devicesDir, key, 'stand-in.status');

/** With the guest's address, the stand-in would reset the guest's connections. */
function withoutAddresses(nic: NicSpec): NicSpec {
  const bare = { ...nic };
  delete bare.routed;
  return bare;
}

/** @param input That of the container. @returns The path of the configuration that LXC starts. */
export async function prepareStandIn(paths: LxcPaths, input: LxcConfigInput): Promise<string> {
  const { spec, host } = input;
  const [program, pipe] = [join(paths.devicesDir, spec.key, 'stand-in'), statusPipeOf(paths, spec.key)];
  await copyFile(paths.sidecarPath, program, constants.COPYFILE_FICLONE);
  await chmod(program, 0o755);
  await rm(pipe, { force: true });
  await runOk(['mkfifo', '--mode=640', '--', pipe]);
  await chown(pipe, 0, rootOf(spec.idmap).gid);
  const usual = renderLxcConfig({
    ...input,
    // It must not keep a disk busy that the guest gives up.
    spec: { ...spec, mounts: spec.mounts.map((mount) => ({ ...mount, shadowed: true })), nics: spec.nics.map(withoutAddresses) },
    host: { ...host, shownPaths: new Map(), lxcfs: undefined },
    networkCommand: undefined,
  });
  const own = [
    // The console is then a terminal of the host, which the guest can mount.
    'lxc.pty.max = 1',
    `lxc.init.cmd = ${PROGRAM} stand-in`,
    `lxc.mount.entry = ${mountEntry(fileMount(program, PROGRAM, true))}`,
    `lxc.mount.entry = ${mountEntry(fileMount(pipe, `${PROGRAM}-status`, true))}`,
  ];
  const path = join(paths.runDir, spec.key, 'stand-in.conf');
  await writeFile(path, `${usual}${own.join('\n')}\n`, { mode: 0o640 });
  return path;
}
