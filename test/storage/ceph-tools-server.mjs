/** Runs Ceph's tools for the suite in the VM (ceph-tools-client.ts). Under emulation, starting them would take most of its time. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';

const TOOLS = ['ceph', 'rados', 'rbd'];
const KILLED = 137;

/**
 * A connection carries one command as a line of JSON, and then its result. A client that ends its side kills the command.
 * @param {import('../harness/ceph.js').TestCeph} ceph Its address must be in the test's own network namespace.
 */
export async function serveCephTools({ address, environment, folder }) {
  const options = { env: { ...process.env, ...environment }, cwd: folder, maxBuffer: 1 << 26 };
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const lines = createInterface({ input: socket });
    lines.on('error', (error) => console.error('Lost the connection for a Ceph command', error));
    lines.once('line', (line) => {
      const [program, ...args] = JSON.parse(line);
      if (!TOOLS.includes(program)) return void socket.destroy();
      const child = execFile(program, args, options, (_error, stdout, stderr) =>
        socket.end(JSON.stringify({ exitCode: child.exitCode ?? KILLED, stdout, stderr })),
      );
      socket.unref().once('end', () => child.kill('SIGKILL'));
    });
  });
  await once(server.listen(0, address), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  return { address: { host: address, port }, close: () => void server.close() };
}
