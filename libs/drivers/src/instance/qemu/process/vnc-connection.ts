import type { Duplex } from 'node:stream';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { connectToSocket } from '../../../host/sockets/unix-connection.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { SOCKETS } from '../command-line/qemu-config.js';
import type { QemuHost } from '../host/qemu-host.js';
import { usesOpenGl } from '../options/raw-devices.js';
import { rawArguments } from '../options/raw-options.js';

type Vm = Pick<VmSpec, 'name' | 'config'>;
type Host = Pick<QemuHost, 'hasVnc'>;

/**
 * QEMU cannot add a VNC server to a VM that runs.
 * @param folder The run directory of a running VM.
 * @throws Fault `invalid` if the VM was started without one
 */
export async function connectToVnc(folder: string, vm: Vm, host: Host): Promise<Duplex> {
  try {
    return await connectToSocket(folder, SOCKETS.vnc);
  } catch (error) {
    const { code } = ((error as Error).cause ?? {}) as NodeJS.ErrnoException;
    // The socket of an earlier run refuses the connection.
    if (code !== 'ENOENT' && code !== 'ECONNREFUSED') throw error;
    throw invalid(`VM ${quote(vm.name)} has no VNC server: ${remedy(vm, host)}`);
  }
}

function remedy({ config }: Vm, { hasVnc }: Host): string {
  if (!hasVnc) return 'QEMU on this server lacks VNC or its keyboard maps. See "incus admin doctor"';
  if (usesOpenGl(rawArguments(config['raw.qemu']))) return 'raw.qemu turns on OpenGL, which QEMU cannot combine with VNC';
  return 'it was started without one, such as by an earlier version. Restart the VM';
}
