import { type FileHandle, open } from '../../../host/lanes/files.js';
import type { QmpClient } from '../monitor/qmp-client.js';

/** QEMU has no rights to open files, so it gets descriptors. @returns The number for `/dev/fdset/` */
export async function giveOpenFile(monitor: QmpClient, file: FileHandle, name: string): Promise<number> {
  const added = await file.lend((fd) => monitor.runWith<{ readonly 'fdset-id': number }>(fd, 'add-fd', { opaque: name }));
  return added['fdset-id'];
}

/** As {@link giveOpenFile}. A new file is for root only. */
export async function giveFile(monitor: QmpClient, path: string, flags: number, name: string): Promise<number> {
  const file = await open(path, flags, 0o600);
  try {
    return await giveOpenFile(monitor, file, name);
  } finally {
    await file.close();
  }
}
