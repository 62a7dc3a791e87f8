import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

/**
 * Runs `incus list` against an empty mock server, and saves V8's code cache.
 * @param {string} dist The directory of the bundles.
 * @param {string} node The cache fits only this Node.
 */
export async function makeClientCache(dist, node = process.execPath) {
  const server = createServer((request, response) => {
    const metadata = request.url === '/1.0' ? { api_extensions: [], auth: 'trusted', config: {}, environment: {} } : [];
    response.end(JSON.stringify({ type: 'sync', status: 'Success', status_code: 200, metadata }));
  });
  const folder = mkdtempSync(join(tmpdir(), 'incus-'));
  try {
    server.listen(join(folder, 'unix.socket'));
    await once(server, 'listening');
    const env = { ...process.env, INCUS_DIR: folder, INCUS_CONF: folder, INCUS_CODE_CACHE: join(dist, 'incus-main.cache') };
    const client = spawn(node, [join(dist, 'incus.cjs'), 'list'], { env, stdio: ['ignore', 'ignore', 'pipe'] });
    const [said, [code]] = await Promise.all([text(client.stderr), once(client, 'exit')]);
    if (code !== 0) throw new Error(`the command line does not start: ${said}`);
  } finally {
    server.close();
    rmSync(folder, { recursive: true });
  }
}
