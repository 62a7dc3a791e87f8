import { join } from 'node:path';
import type { QmpClient } from '../monitor/qmp-client.js';
import { constants, readFile, rm } from '../../../host/lanes/files.js';
import { giveFile } from '../block/give-file.js';

/** What the guest shows now, as PNG. @param folder For a file that QEMU gets */
export async function takeScreenshot(monitor: QmpClient, folder: string): Promise<Buffer> {
  const path = join(folder, `screen-${process.hrtime.bigint()}.png`);
  try {
    const set = await giveFile(monitor, path, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, 'screenshot');
    try {
      await monitor.run('screendump', { filename: `/dev/fdset/${set}`, format: 'png' });
    } finally {
      await monitor.run('remove-fd', { 'fdset-id': set });
    }
    return await readFile(path);
  } finally {
    await rm(path, { force: true });
  }
}
