import { hostname } from 'node:os';
import { join } from 'node:path';
import { invariant } from '@incus/base/invariant.js';
import { readExported } from '@incus/db/export/restored-file.js';
import { storedLogFolder } from '@incus/db/local/local-store.js';
import { readDatabaseFile } from '@incus/db/transfer/lost-servers.js';
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from '@incus/drivers/host/lanes/blocking.js';
import {
  certificateFiles,
  contentMark,
  DATABASE_FILE,
  stagedFolder,
  type StagedSuccessor,
  SUCCESSOR_FILE,
} from '../../protection/backups/server/server-files.js';
import type { Paths } from '../../core/config/settings.js';
import type { Log } from '../../core/log.js';
import { loadCertificate, loadOrCreateCertificate, replaceCertificate } from '../../core/member/certificate.js';
import { continueFrom } from './restore-database.js';

const successorIn = (folder: string): StagedSuccessor => JSON.parse(readFileSync(join(folder, SUCCESSOR_FILE), 'utf8')) as StagedSuccessor;

/**
 * At the first start after `incus backup recover server`, replaces the database and the certificate by those of the lost servers. Runs
 * before either is opened. An interrupted start repeats it.
 */
export async function applyStagedRecovery(paths: Paths, log: Log): Promise<void> {
  const [staged, begun, ended] = [stagedFolder(paths), join(paths.databases, 'recovery.begun'), join(paths.databases, 'recovery.ended')];
  if (existsSync(staged)) {
    const isUnchanged = readDatabaseFile(paths.database, contentMark) === successorIn(staged).content;
    if (!isUnchanged) log.error('this server was changed after "incus backup recover server", and keeps its own database');
    renameSync(staged, isUnchanged ? begun : ended);
  }
  if (existsSync(begun)) {
    await apply(paths, begun);
    renameSync(begun, ended);
    log.warn('restored the database of the lost servers; "incus backup recover data" restores their instances and volumes');
  }
  rmSync(ended, { recursive: true, force: true });
}

async function apply(paths: Paths, folder: string): Promise<void> {
  const { authority, revocations, givenUp } = successorIn(folder);
  const ownFiles = { certificate: paths.serverCertificate, key: paths.serverKey };
  const pinned = await loadCertificate(certificateFiles(folder));
  if (pinned !== undefined) replaceCertificate(ownFiles, pinned);
  if (authority !== '') writeFileSync(paths.authority, authority, { encoding: 'base64', mode: 0o644 });
  if (revocations !== '') writeFileSync(paths.revocations, revocations, { encoding: 'base64', mode: 0o644 });
  const file = join(folder, DATABASE_FILE);
  const exported = readExported(file);
  const [self] = exported.members;
  invariant(self !== undefined, 'a prepared database has one member');
  const raft = join(paths.databases, storedLogFolder(paths.localDatabase));
  const identity = await loadOrCreateCertificate(ownFiles, hostname());
  await continueFrom({ ...paths, raft }, file, exported, self, identity, { isClustered: self.fingerprint !== undefined, givenUp });
  rmSync(raft, { recursive: true, force: true });
}
