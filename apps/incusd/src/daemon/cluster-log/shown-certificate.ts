/** The certificate that clients know, on its way through the export and the restore of a database. */
import { recordCertificate } from '@incus/db/export/exported-certificate.js';
import type { ExportedDatabase } from '@incus/db/export/restored-file.js';
import { hostname } from 'node:os';
import {
  clusterFiles,
  createCertificate,
  fingerprintOfPem,
  loadCertificate,
  replaceCertificate,
  type ServerCertificate,
} from '../../core/member/certificate.js';
import type { MemberPaths } from './recovery-commands.js';

export async function exportShownCertificate(paths: MemberPaths, file: string): Promise<void> {
  const cluster = await loadCertificate(clusterFiles(paths));
  const shown = cluster ?? (await loadCertificate({ certificate: paths.serverCertificate, key: paths.serverKey }));
  if (shown !== undefined) recordCertificate(file, shown.fingerprint, cluster);
}

/** What the operator has to know about the certificate before a restore. @param identity This server's own certificate. */
export async function certificateNotices(
  paths: MemberPaths,
  { certificate: { cluster, fingerprints } }: ExportedDatabase,
  identity: ServerCertificate,
  isClustered: boolean,
): Promise<string[]> {
  if (!isClustered)
    return fingerprints.length === 0 || fingerprints.includes(identity.fingerprint)
      ? []
      : [
          `Warning: clients will refuse this server, because its certificate is not that of the exported one. Copy server.crt and server.key of that server to ${paths.serverCertificate} and ${paths.serverKey}, or add the remote again on each client`,
        ];
  if (cluster !== undefined)
    return [`The cluster keeps its certificate (fingerprint ${fingerprintOfPem(cluster.certificate).slice(0, 12)})`];
  const here = await loadCertificate(clusterFiles(paths));
  if (here !== undefined)
    return [`The cluster uses the certificate in ${paths.clusterCertificate} (fingerprint ${here.fingerprint.slice(0, 12)})`];
  return [
    `Warning: the cluster gets a new certificate, because the file contains none, and clients will refuse it. Copy cluster.crt and cluster.key of any former member to ${paths.clusterCertificate} and ${paths.clusterKey}, or add the remote again on each client`,
  ];
}

/** Takes the exported certificate, else the one on this server, else a new one. */
export async function restoreClusterCertificate(paths: MemberPaths, { certificate: { cluster } }: ExportedDatabase): Promise<void> {
  if (cluster === undefined && (await loadCertificate(clusterFiles(paths))) !== undefined) return;
  replaceCertificate(clusterFiles(paths), cluster ?? createCertificate(hostname()));
}
