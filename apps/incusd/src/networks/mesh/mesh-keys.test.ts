import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';
import { ownPublicKey } from './mesh-keys.js';

const PATH = process.env['PATH'];
const dir = mkdtempSync(join(tmpdir(), 'mesh-keys-'));
afterAll(() => rmSync(dir, { recursive: true }));

test('a member has a key once it has the programs, and keeps it unless an older member has the same', async () => {
  const keyBeside = (nodeId: number, publicKey: string): Promise<string> =>
    ownPublicKey({ fake: false, paths: { dir } }, 2, [{ nodeId, address: '192.0.2.1', mtu: 1500, publicKey }]);
  process.env['PATH'] = dir;
  try {
    expect(await keyBeside(1, '')).toBe('');
    for (const program of ['wg', 'wireguard-go']) writeFileSync(join(dir, program), '', { mode: 0o755 });
    const key = await keyBeside(1, '');
    expect(key).toHaveLength(44);
    expect(await keyBeside(3, key)).toBe(key);
    expect(await keyBeside(1, key)).not.toBe(key);
  } finally {
    process.env['PATH'] = PATH;
  }
});

test('encryption is refused while a member has no key', async () => {
  const slice = await NetworksSlice.start();
  try {
    await slice.ok('POST', '/1.0/networks', { name: 'net0', type: 'mesh', config: { 'ipv4.address': '10.9.0.1/24' } });
    await slice.sql("INSERT INTO mesh_endpoints (node_id, address, mtu, public_key) VALUES (1, '192.0.2.1', 1500, '')");
    const encrypt = (): Promise<unknown> => slice.ok('PATCH', '/1.0/networks/net0', { config: { 'mesh.encrypted': 'true' } });
    await expect(encrypt()).rejects.toThrow('WireGuard is not available on');
    await slice.sql("UPDATE mesh_endpoints SET public_key = 'key'");
    await encrypt();
    expect(await slice.ok('GET', '/1.0/networks/net0')).toMatchObject({ config: { 'mesh.encrypted': 'true' } });
  } finally {
    await slice.dispose();
  }
});
