import { migration as initial } from './0001-initial.js';
import { migration as members } from './0002-members.js';
import { migration as evacuations } from './0003-evacuations.js';
import { migration as instanceMoves } from './0004-instance-moves.js';
import { migration as volumeBackups } from './0005-volume-backups.js';
import { migration as clusterCertificate } from './0006-cluster-certificate.js';
import { migration as leases } from './0007-leases.js';
import { migration as networkAclsForwards } from './0008-network-acls-forwards.js';
import { migration as shownJoinTokens } from './0009-shown-join-tokens.js';
import { migration as addressIndexes } from './0010-address-indexes.js';
import { migration as formerMembers } from './0011-former-members.js';
import { migration as clusterGroupConfig } from './0012-cluster-group-config.js';
import { migration as authGroups } from './0013-auth-groups.js';
import { migration as auditLog } from './0014-audit-log.js';
import { migration as auditDeliveries } from './0015-audit-deliveries.js';
import { migration as networkOverlays } from './0016-network-overlays.js';
import { migration as networkAddressSets } from './0017-network-address-sets.js';
import { migration as remoteNetworkPeers } from './0018-remote-network-peers.js';
import { migration as release02 } from './0019-release-0.2.js';
import { migration as authLogins } from './0020-auth-logins.js';
import { migration as backupsAndReplicas } from './0021-backups-and-replicas.js';
import { migration as incus7Keys } from './0022-incus-7-keys.js';
import { migration as sharedStorageAndBuckets } from './0023-shared-storage-and-buckets.js';
import { migration as release03 } from './0024-release-0.3.js';
import { migration as release04 } from './0025-release-0.4.js';
import { migration as release05 } from './0026-release-0.5.js';
import { migration as release06 } from './0027-release-0.6.js';
import type { Migration } from './migrate.js';

export const migrations: readonly Migration[] = [
  initial,
  members,
  evacuations,
  instanceMoves,
  volumeBackups,
  clusterCertificate,
  leases,
  networkAclsForwards,
  shownJoinTokens,
  addressIndexes,
  formerMembers,
  clusterGroupConfig,
  authGroups,
  auditLog,
  auditDeliveries,
  networkOverlays,
  networkAddressSets,
  remoteNetworkPeers,
  release02,
  authLogins,
  backupsAndReplicas,
  incus7Keys,
  sharedStorageAndBuckets,
  release03,
  release04,
  release05,
  release06,
];

/** The oldest schema on which this program serves. Every query works on it, or is behind the daemon's version gate. */
export const OLDEST_SERVED_SCHEMA = 26;
