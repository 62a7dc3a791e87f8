import { PassThrough, type Readable } from 'node:stream';
import { Fault, invalid } from '@incus/base/fault.js';
import { libc } from '../../../host/libc.js';
import { descriptorOf } from '../../../host/sockets/peer-credentials.js';
import { socketPair } from '../../../host/sockets/unix-connection.js';
import type { QmpClient } from '../monitor/qmp-client.js';

const FORMATS: readonly string[] = ['elf', 'kdump-zlib', 'kdump-lzo', 'kdump-snappy'];

/** By which QEMU knows the socket. */
const SOCKET = 'qemu_dump';

/**
 * All of a guest's memory, as debuggers read it. The guest is paused until it is read.
 * @param folder For a socket that QEMU gets. @throws Fault `invalid` for another format
 */
export async function dumpMemory(monitor: QmpClient, folder: string, format: string): Promise<Readable> {
  if (!FORMATS.includes(format)) throw invalid(`Unknown format "${format}" of a memory dump: use one of ${FORMATS.join(', ')}`);
  const { own, other } = await socketPair(folder);
  const output = new PassThrough();
  let stopListening = (): void => undefined;
  const outcome = new Promise<string | undefined>((resolve) => {
    stopListening = monitor.listen(({ event, data }) => {
      if (event === 'DUMP_COMPLETED') resolve(data['error'] as string | undefined);
    });
    void monitor.closed.then(() => resolve('QEMU has ended'));
  });
  const finish = async (): Promise<void> => {
    const error = await outcome;
    stopListening();
    if (error === undefined) output.end();
    else output.destroy(new Fault('internal', `The dump of the memory failed: ${error}`));
  };
  own.on('error', () => own.destroy());
  own.once('end', () => void finish());
  // A reader that goes away ends the dump.
  output.once('close', () => own.destroy());
  own.pipe(output, { end: false });
  try {
    // QEMU writes to it as to a file.
    libc().setBlocking(descriptorOf(other));
    await monitor.runWith(descriptorOf(other), 'getfd', { fdname: SOCKET });
    await monitor.run('dump-guest-memory', { paging: false, protocol: `fd:${SOCKET}`, detach: true, format });
    return output;
  } catch (error) {
    stopListening();
    own.destroy();
    throw error;
  } finally {
    other.destroy();
  }
}
