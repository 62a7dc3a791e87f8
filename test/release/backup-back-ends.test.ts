/** Backups over SFTP to a real sshd, and to a REST server with TLS and a password. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { BackupCommands, PASSWORD } from '../fixtures/backup-commands.js';
import {
  type BackupServer,
  hasBackupServers,
  makeCertificate,
  makeSshKey,
  startRestServer,
  startSftpServer,
} from '../fixtures/backup-servers.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { describeIf } from '../fixtures/skip.js';

// Less than the 15 minutes for which restic repeats a request, and than the daemon's 3 minutes for an answer.
jest.setTimeout(170_000);

describeIf(hasBackupServers(), 'needs sshd and rclone')('back ends of backups', () => {
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-back-ends-'));
  const servers: BackupServer[] = [];
  let incus: BackupCommands;
  const contentOf = (kind: string, name: string): string =>
    join(incus.daemon.dir, 'storage-pools/pool/custom', `default_${name}`, kind === 'disk' ? 'root.img' : 'file');

  /** @returns the error; empty when the repository was added */
  function create(name: string, url: string, ...more: readonly string[]): string {
    const args = ['backup', 'repository', 'create', name, url, '--password-file', '-', ...more];
    const { status, stderr } = incus.daemon.incus(args, { client: 'ours', input: PASSWORD });
    if (status === 0) return '';
    expect(stderr).toContain(`Backup repository "${name}"`);
    return stderr;
  }

  function backUpAndRestore(repository: string): void {
    for (const kind of ['files', 'disk']) {
      incus.ok(`backup create ${repository} --volume pool/${kind}`);
      incus.ok(`backup restore ${repository} --volume pool/${kind} ${kind}-${repository}`);
      expect(readFileSync(contentOf(kind, `${kind}-${repository}`)).equals(readFileSync(contentOf(kind, kind)))).toBe(true);
    }
    expect(incus.ok(`backup list ${repository}`)).toMatch(/files[^]*disk|disk[^]*files/);
    expect(readdirSync(join(folder, repository, 'repository/snapshots')).length).toBeGreaterThanOrEqual(2);
    expect(incus.ok(`backup verify ${repository}`)).toMatch(/OK +repository/);
  }

  beforeAll(async () => {
    for (const name of ['sftp', 'rest']) mkdirSync(join(folder, name));
    incus = new BackupCommands(await TestDaemon.start({ name: 'backup-back-ends' }));
    incus.ok('storage create pool dir');
    incus.ok('storage volume create pool files');
    incus.ok('storage volume create pool disk --type block size=8MiB');
    writeFileSync(contentOf('files', 'files'), randomBytes(1024 ** 2));
    writeFileSync(contentOf('disk', 'disk'), randomBytes(1024 ** 2), { flag: 'r+' });
  });

  afterAll(async () => {
    await Promise.all([incus.daemon.dispose(), ...servers.map(({ stop }) => stop())]);
    rmSync(folder, { recursive: true });
  });

  test('sftp: needs the right key and host key, and brings back files and a disk', async () => {
    const [key, wrongKey] = [join(folder, 'key'), join(folder, 'wrong-key')];
    const [hostKey, wrongHostKey] = [makeSshKey(join(folder, 'sftp/host-key')), makeSshKey(wrongKey)];
    const server = await startSftpServer(join(folder, 'sftp'), makeSshKey(key));
    servers.push(server);
    const add = (file: string, known: string): string =>
      create('sftp', server.url, '--ssh-key-file', file, `ssh.known_hosts=${server.host} ${known}`);
    expect(add(key, wrongHostKey)).toMatch(/host key.*ssh\.known_hosts/);
    expect(create('sftp', server.url, '--ssh-key-file', key)).toMatch(/host key.*ssh\.known_hosts/);
    expect(add(wrongKey, hostKey)).toContain('Permission denied (publickey)');
    expect(add(key, hostKey)).toBe('');
    backUpAndRestore('sftp');
    await server.stop();
    expect(incus.refused('backup list sftp')).toContain('Connection refused');
  });

  test('rest: needs the right authority and password, and brings back files and a disk', async () => {
    const [authority, wrongAuthority] = [makeCertificate(join(folder, 'rest/certificate')), makeCertificate(join(folder, 'wrong'))];
    const server = await startRestServer(join(folder, 'rest'), 'incus', 'a p@ss/word');
    servers.push(server);
    const add = (password: string, trusted: string): string => {
      writeFileSync(join(folder, 'secrets'), `RESTIC_REST_USERNAME=incus\nRESTIC_REST_PASSWORD=${password}\n`);
      return create('rest', server.url, '--secrets-file', join(folder, 'secrets'), `tls.ca=${trusted}`);
    };
    expect(add('a p@ss/word', wrongAuthority)).toContain('certificate signed by unknown authority');
    expect(add('not this one', authority)).toContain('401');
    expect(add('a p@ss/word', authority)).toBe('');
    backUpAndRestore('rest');
  });
});
