/** The S3 server of the tests does what the tests of backups rely on. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { expect } from '@jest/globals';
import { hasS3Server, S3Server } from '../fixtures/s3-server.js';
import { testIf } from '../fixtures/skip.js';

testIf(hasS3Server(), 'needs Garage')(
  'the bucket holds a restic repository, keeps it when the server is killed, and can be full',
  async () => {
    const s3 = await S3Server.start();
    const restic = (...args: string[]): number | null => {
      const env = { ...process.env, ...s3.secrets, RESTIC_PASSWORD: 'secret', RESTIC_REPOSITORY: s3.repositoryUrl('one') };
      return spawnSync('restic', ['--no-cache', ...args], { env }).status;
    };
    try {
      expect(restic('init')).toBe(0);
      await s3.write('two/a b', Buffer.from('text'));
      await s3.kill();
      await expect(s3.keys()).rejects.toThrow('connect');
      await s3.launch();
      expect(restic('cat', 'config')).toBe(0);
      expect([await s3.keys('two/'), String(await s3.read('two/a b'))]).toEqual([['two/a b'], 'text']);
      await s3.limit(100_000);
      await expect(s3.write('big', randomBytes(200_000))).rejects.toThrow('403');
      await s3.limit(undefined);
      await s3.write('big', randomBytes(200_000));
      await s3.remove('two/a b');
      expect([await s3.keys('two/'), await s3.unfinishedUploads()]).toEqual([[], []]);
    } finally {
      await s3.dispose();
    }
  },
);
