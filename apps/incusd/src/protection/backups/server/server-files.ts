/** The files of a backup of the type `server`, and of a recovery that waits for the next start. */
import { join } from 'node:path';
import { z } from 'zod';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { GivenUp } from '@incus/db/local/local-store.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { ownContent } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Paths } from '../../../core/config/settings.js';
import type { CertificatePaths } from '../../../core/member/certificate.js';
import type { OwnSettings } from '../../../core/member/internal-calls.js';

export const DATABASE_FILE = 'database.sqlite';
export const MANIFEST_FILE = 'servers.json';
/** Only in a staged recovery. */
export const SUCCESSOR_FILE = 'successor.json';

/** Of a standalone server. The certificate of a cluster is in the database file. */
export const certificateFiles = (folder: string): CertificatePaths => ({
  certificate: join(folder, 'server.crt'),
  key: join(folder, 'server.key'),
});

export const stagedFolder = ({ databases }: Pick<Paths, 'databases'>): string => join(databases, 'recovery.staged');

const MemberSchema = z.object({
  /** Of its row in the database. */
  id: z.number(),
  /** Earlier than the backup if the member did not answer. */
  readAt: z.string(),
  config: z.record(z.string(), z.string()),
  authority: z.string(),
  revocations: z.string(),
});

const ManifestSchema = z.object({ createdAt: z.string(), repository: z.string(), members: z.array(MemberSchema) });
export type Manifest = z.infer<typeof ManifestSchema>;

/** @throws Fault `invalid` */
export function parseManifest(text: string): Manifest {
  try {
    return ManifestSchema.parse(JSON.parse(text));
  } catch (cause) {
    throw new Fault('invalid', `The backup has an invalid ${MANIFEST_FILE}: ${messageOf(cause)}`, {}, { cause });
  }
}

/** What the next start needs beside the prepared database. */
export interface StagedSuccessor extends Omit<OwnSettings, 'config'> {
  /** See {@link contentMark}. */
  readonly content: string;
  /** The former members, the one that this server becomes included. */
  readonly givenUp: readonly GivenUp[];
}

/** Changes when a new server gets something that the recovery would discard, or its pools or members change. */
export const contentMark = (view: View): string =>
  JSON.stringify([ownContent(view), listStoragePools(view, 1), listNodes(view).map(({ name }) => name)]);
