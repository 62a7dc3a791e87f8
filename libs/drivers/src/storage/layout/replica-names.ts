/** Names on disk of replica trees. They have the form `PROJECT_NAME`, which every back end accepts. */

export interface ReplicaName {
  /** 16 random hexadecimal digits. The database has them while the tree belongs to the cluster. */
  readonly key: string;
  readonly volumeId: number;
  /** Which state of the volume: lower-case letters and digits. */
  readonly label: string;
}

const NAME = /^x-replica\.([0-9a-f]{16})_(\d+)\.([a-z0-9]+)$/;

export const replicaDiskName = ({ key, volumeId, label }: ReplicaName): string => `x-replica.${key}_${volumeId}.${label}`;

export const isReplicaName = (diskName: string): boolean => NAME.test(diskName);

export function parseReplicaName(diskName: string): ReplicaName | undefined {
  const [, key, volumeId, label] = NAME.exec(diskName) ?? [];
  return key === undefined || label === undefined ? undefined : { key, volumeId: Number(volumeId), label };
}
