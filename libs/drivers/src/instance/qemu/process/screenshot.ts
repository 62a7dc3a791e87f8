import { join } from 'node:path';
import type { QmpClient } from '../monitor/qmp-client.js';
import { closeSync, openSync } from '../../../host/lanes/blocking.js';
import { readFile, rm } from '../../../host/lanes/files.js';

/** What the guest shows now, as PNG. @param folder For a file that QEMU gets */
export async function takeScreenshot(monitor: QmpClient, folder: string): Promise<Buffer> {
  const path = join(folder, `screen-${process.hrtime.bigint()}.png`);
  const file = openSync(path, 'wx', 0o600);
  try {
    const { 'fdset-id': set } = await monitor.runWith<{ readonly 'fdset-id': number }>(file, 'add-fd', { opaque: 'screenshot' });
    try {
      await monitor.run('screendump', { filename: `/dev/fdset/${set}`, format: 'png' });
    } finally {
      await monitor.run('remove-fd', { 'fdset-id': set });
    }
    return await readFile(path);
  } finally {
    closeSync(file);
    await rm(path, { force: true });
  }
}
