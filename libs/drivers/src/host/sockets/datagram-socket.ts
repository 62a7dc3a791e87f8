import { createInterface } from 'node:readline';
import { Fault } from '@incus/base/fault.js';
import { start, SESSION } from '../programs/process.js';

/**
 * Receives datagrams on a unix socket at `path`, each as one line of text of up to 64 KiB.
 *
 * @returns How to stop: resolves when the socket is gone.
 * @throws Fault `internal` when the socket cannot be made.
 */
export async function openDatagramSocket(sidecarPath: string, path: string, hear: (line: string) => void): Promise<() => Promise<void>> {
  const receiver = await start([sidecarPath, 'datagrams', path], { ...SESSION, env: {} });
  let complaint = '';
  receiver.stderr.on('data', (text: Buffer) => (complaint += text.toString()));
  const lines = createInterface({ input: receiver.stdout });
  // The first line, an empty one, says that the socket is there.
  await new Promise<void>((resolve, reject) => {
    lines.once('line', () => {
      lines.on('line', hear);
      resolve();
    });
    const refuse = (): void => reject(new Fault('internal', `Failed listening on ${path}: ${complaint.trim()}`));
    void receiver.exited.then(refuse, refuse);
  });
  return async () => {
    receiver.stdin.end();
    await receiver.exited;
  };
}
