import { open } from '../host/lanes/files.js';

/** Makes all earlier writes to the file survive a power cut. */
export async function flushFile(path: string): Promise<void> {
  const file = await open(path, 'r');
  try {
    await file.datasync();
  } finally {
    await file.close();
  }
}
