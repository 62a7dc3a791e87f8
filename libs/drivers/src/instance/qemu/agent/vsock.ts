import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { killRecorded } from '../../../host/helpers/helper-record.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { AGENT_DEVICE, type AgentDevices } from '../guest-agents.js';
import { access, constants, mkdir, writeFile } from '../../../host/lanes/files.js';
import { launchVsock, VSOCK_RECORD, VSOCK_SUCCESSOR } from '../host/helper-processes.js';

export interface VsockPaths {
  readonly runDir: string;
  readonly logDir: string;
  readonly sidecarPath: string;
  /** Directory whose socket `sock` takes connections of guests to their host; see {@link startVsock}. */
  readonly guestApiFolder: string;
}

/** In the instance's run directory. */
export const AGENT_SOCKET = 'agent';
const QEMU_SOCKET = 'agent-qemu';

const CHARDEV = { backend: 'socket', id: 'qemu_vsock-chardev', path: QEMU_SOCKET } as const;

/** A best-effort probe: whatever keeps the daemon from opening the device, the helper takes its place. */
export const hasKernelVsock = (): Promise<boolean> =>
  access('/dev/vhost-vsock', constants.R_OK | constants.W_OK).then(
    () => true,
    () => false,
  );

/**
 * Starts the process that connects the guest's vsock to the host's Unix sockets. It ends with QEMU, not with the daemon. The guest's
 * connections arrive at the socket of the guest API, after a line with the instance's key.
 * @returns The host's port for the guest, and QEMU's devices.
 */
export async function startVsock(paths: VsockPaths, spec: VmSpec): Promise<Omit<AgentDevices, 'folder'> & { readonly hostPort: number }> {
  endVsock(paths, spec.key);
  const folder = join(paths.runDir, spec.key);
  const logs = join(paths.logDir, spec.key);
  for (const path of [folder, logs]) await mkdir(path, { recursive: true, mode: 0o700 });
  await mkdir(paths.guestApiFolder, { recursive: true, mode: 0o711 });
  const inKernel = await hasKernelVsock();
  const cid = guestCid(spec);
  const place = [inKernel ? 'kernel' : 'device', QEMU_SOCKET, AGENT_SOCKET, paths.guestApiFolder, spec.key, String(cid)];
  const words = [join(logs, 'agent-vsock.log'), ...place];
  const { stdout } = await launchVsock(paths.sidecarPath, folder, words);
  if (inKernel) await writeFile(join(folder, VSOCK_SUCCESSOR), JSON.stringify([...words, stdout.trim()]), { mode: 0o600 });
  return {
    hostPort: Number(stdout),
    chardevs: [CHARDEV],
    devices: [
      inKernel
        ? { driver: 'vhost-vsock-pci', id: AGENT_DEVICE, 'guest-cid': cid }
        : { driver: 'vhost-user-vsock-pci', id: AGENT_DEVICE, chardev: CHARDEV.id },
    ],
    canBeSaved: inKernel,
  };
}

/** Does nothing where it has ended with QEMU, as usual. */
export function endVsock({ runDir }: Pick<VsockPaths, 'runDir'>, key: string): void {
  killRecorded(join(runDir, key, VSOCK_RECORD));
}

/** Lower CIDs are the hypervisor, loopback and the host; the next one means "any". */
const [FIRST_CID, CIDS] = [3, 2 ** 32 - 4];

/**
 * The guest's address on vsock, which the kernel gives out once per host: what `volatile.vsock_id` says, or a number made of the
 * instance's UUID.
 */
export function guestCid({ uuid, config }: Pick<VmSpec, 'uuid' | 'config'>): number {
  const set = Number(config['volatile.vsock_id'] ?? 0);
  if (Number.isInteger(set) && set >= FIRST_CID && set < FIRST_CID + CIDS) return set;
  return FIRST_CID + (createHash('sha256').update(uuid).digest().readUInt32BE() % CIDS);
}
