/** What `incus admin init --preseed` reads. Only the client knows this shape; it never travels as one request. Fields are in the order of the contract. */

import type { CertificatesPost } from '../access/certificate.js';
import type { ClusterGroupsPost, ClusterPut } from '../cluster/cluster.js';
import type { NetworksPost } from '../networks/network.js';
import type { ProfilesPost } from '../projects/profile.js';
import type { ProjectsPost } from '../projects/project.js';
import type { ServerPut } from './server.js';
import type { StoragePoolsPost } from '../storage/storage-pool.js';
import type { StorageVolumesPost } from '../storage/storage-volume.js';

export interface InitLocalPreseed extends ServerPut {
  networks: InitNetworksProjectPost[];
  storage_pools: StoragePoolsPost[];
  storage_volumes: InitStorageVolumesProjectPost[];
  profiles: InitProfileProjectPost[];
  projects: ProjectsPost[];
}

export interface InitNetworksProjectPost extends NetworksPost {
  Project: string;
}

export interface InitProfileProjectPost extends ProfilesPost {
  Project: string;
}

export interface InitStorageVolumesProjectPost extends StorageVolumesPost {
  Pool: string;
  Project: string;
}

export interface InitClusterPreseed extends ClusterPut {
  cluster_certificate_path: string;
}

/** The whole preseed document. */
export interface InitPreseed extends InitLocalPreseed {
  certificates?: CertificatesPost[] | null;
  cluster_groups?: ClusterGroupsPost[] | null;
  cluster: InitClusterPreseed | null;
}
