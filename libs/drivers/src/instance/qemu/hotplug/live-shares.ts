import { Fault } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { connectToSocket } from '../../../host/sockets/unix-connection.js';
import type { DeviceChanges } from '../../spec/device-changes.js';
import type { ShareSpec } from '../../spec/mount.js';
import type { Hotplug } from './hotplug.js';
import type { HelperProcesses } from '../host/helper-processes.js';
import { serveDirectory } from '../devices/shared-directories.js';

/** Changes the directories of a running guest. @param folder The VM's run directory. */
export async function changeShares(
  { live, helpers, folder }: { readonly live: Hotplug; readonly helpers: HelperProcesses; readonly folder: string },
  { removed, added }: DeviceChanges<ShareSpec>,
  undo: Undo,
): Promise<void> {
  const add = async (mount: ShareSpec): Promise<void> => {
    const socket = await serveDirectory(helpers, mount);
    await live.addShare(mount.device, await connectToSocket(folder, socket, { isForOther: true }));
  };
  const remove = async ({ device }: ShareSpec): Promise<void> => {
    await live.removeShare(device);
    await helpers.end(device);
  };
  const fixed = [...removed, ...added].find(({ bus }) => bus === '9p');
  if (fixed !== undefined)
    throw new Fault('invalid', `Device "${fixed.device}" is shared by 9p, which cannot change while the instance runs: stop it first`);
  for (const mount of removed) {
    undo.add(`share the directory of ${mount.device} again`, () => add(mount));
    await remove(mount);
  }
  for (const mount of added) {
    undo.add(`stop sharing the directory of ${mount.device}`, () => remove(mount));
    await add(mount);
  }
}
