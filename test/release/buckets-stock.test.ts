/** Buckets pass between this server and the stock daemon of 7.0: in place, and as backups. */
import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { stockClient70 } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { S3Client, type S3Credentials } from '../fixtures/s3-client.js';
import { testIf } from '../fixtures/skip.js';
import { SourceServer } from '../fixtures/source-server.js';
import { stockDaemon70 } from '../fixtures/stock-daemon-70.js';

const [client = '', daemon = ''] = [stockClient70(), stockDaemon70()];
const STOCK = { name: 'Incus', client, daemon, folder: 'incus', variables: ['INCUS_DIR', 'INCUS_CONF'], libraries: '' } as const;

/** What a client sees of each object. */
async function contentOf(s3: S3Client, bucket: string): Promise<unknown[]> {
  const objects = (await s3.ask('GET', `/${bucket}?list-type=2`)).all('Key').map(async (key) => {
    const { body, headers } = await s3.ask('GET', `/${bucket}/${key}`);
    return [key, String(body), headers.etag, headers['content-type'], headers['x-amz-meta-owner']];
  });
  return Promise.all(objects);
}

testIf(client !== '' && daemon !== '', 'needs INCUS_STOCK_DAEMON_70 and the 7.0 client')(
  'lxd-to-incus takes buckets over and gives them back, and each server imports the backup of the other',
  async () => {
    const server = new SourceServer({ ...STOCK, ready: ['admin', 'waitready'] }, mkdtempSync('/tmp/incus-takeover-'));
    const [stockFile, ownFile] = [join(server.base, 'stock.tar.gz'), join(server.base, 'own.tar.gz')];
    try {
      chmodSync(server.base, 0o755);
      mkdirSync(server.dir);
      server.start();
      const port = await freePort();
      server.ok('config', 'set', `core.storage_buckets_address=127.0.0.1:${port}`);
      server.ok('storage', 'create', 'pool', 'dir');
      server.ok('storage', 'bucket', 'create', 'pool', 'photos', 'user.note=kept');
      const route = '/1.0/storage-pools/pool/buckets/photos';
      const s3 = new S3Client(port, JSON.parse(server.ok('query', `${route}/keys/admin`)) as S3Credentials);
      const headers = { 'content-type': 'text/plain', 'x-amz-meta-owner': 'ann' };
      for (const key of ['a', 'deep/er/b']) await s3.ask('PUT', `/photos/${key}`, key, headers);
      server.ok('storage', 'bucket', 'export', 'pool', 'photos', stockFile);
      const [shown, before] = [JSON.parse(server.ok('query', `${route}?recursion=1`)) as object, await contentOf(s3, 'photos')];
      expect(before).toHaveLength(2);

      server.takeover('--yes');
      expect(JSON.parse(server.incus('query', `${route}?recursion=1`))).toEqual({ ...shown, backups: [] });
      expect(await contentOf(s3, 'photos')).toEqual(before);
      await s3.ask('PUT', '/photos/new/c', 'c', headers);
      const after = await contentOf(s3, 'photos');
      server.incus('storage', 'bucket', 'export', 'pool', 'photos', ownFile);
      server.incus('storage', 'bucket', 'import', 'pool', stockFile, 'from-stock');
      expect(String((await s3.ask('GET', '/from-stock/deep/er/b')).body)).toBe('deep/er/b');
      server.incus('storage', 'bucket', 'delete', 'pool', 'from-stock');

      server.takeover('--back', '--yes');
      server.start();
      expect(await contentOf(s3, 'photos')).toEqual(after);
      server.ok('storage', 'bucket', 'delete', 'pool', 'photos');
      server.ok('storage', 'bucket', 'import', 'pool', ownFile);
      expect(String((await s3.ask('GET', '/photos/new/c')).body)).toBe('c');
    } finally {
      server.stop();
      rmSync(server.base, { recursive: true, force: true });
    }
  },
  300_000,
);
