import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { Network } from '@incus/api/networks/network.js';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';
import { encryptionProblems, ownPublicKey } from './mesh-keys.js';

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

describe('a server with a mesh', () => {
  let slice: NetworksSlice;
  const create = (name: string, config = {}): Promise<unknown> => slice.ok('POST', '/1.0/networks', { name, type: 'mesh', config });
  const put = (name: string, config: object): Promise<unknown> => slice.ok('PUT', `/1.0/networks/${name}`, { config });
  const keyOf = async (name: string): Promise<string | undefined> =>
    ((await slice.ok('GET', `/1.0/networks/${name}`)) as Network).config['mesh.encrypted'];
  const problems = (lack: string): string[] => slice.store.readNow((view) => encryptionProblems(view, lack));

  beforeEach(async () => {
    slice = await NetworksSlice.start();
    await create('net0');
  });
  afterEach(() => slice.dispose());

  test('encrypts it until somebody says no, and leaves one of an earlier release as it is', async () => {
    await put('net0', {});
    expect(await keyOf('net0')).toBe('true');
    await put('net0', { 'mesh.encrypted': 'false' });
    await put('net0', {});
    expect(await keyOf('net0')).toBe('true');
    await slice.sql("DELETE FROM networks_config WHERE key = 'mesh.encrypted'");
    await put('net0', {});
    expect(await keyOf('net0')).toBeUndefined();
  });

  test('asks for a choice while a member has no key', async () => {
    await slice.sql("INSERT INTO mesh_endpoints (node_id, address, mtu, public_key) VALUES (1, '192.0.2.1', 1500, '')");
    await expect(create('net1')).rejects.toThrow(/WireGuard is not available on.*mesh.encrypted=false/);
    await create('net1', { 'mesh.encrypted': 'false' });
    await expect(put('net1', { 'mesh.encrypted': 'true' })).rejects.toThrow('WireGuard is not available on');
    expect(problems('')).toEqual([expect.stringContaining('WireGuard is not available on')]);
    await slice.sql("UPDATE mesh_endpoints SET public_key = 'key'");
    await put('net1', { 'mesh.encrypted': 'true' });
  });

  test('gets no further member that cannot encrypt', async () => {
    expect(problems('wg is not installed')).toEqual([expect.stringContaining('incus network set net0 mesh.encrypted=false')]);
    await put('net0', { 'mesh.encrypted': 'false' });
    expect(problems('wg is not installed')).toEqual([]);
  });
});
