import type { PoolField, StorageDriverGuide } from '@incus/api/server/drivers.js';

const clientFields = (prefix: string): PoolField[] => [
  {
    key: `${prefix}.cluster_name`,
    label: 'Ceph cluster',
    type: 'text',
    placeholder: 'ceph',
    hint: 'Each member needs /etc/ceph/NAME.conf.',
  },
  {
    key: `${prefix}.user.name`,
    label: 'Ceph user',
    type: 'text',
    placeholder: 'admin',
    hint: 'Without "client.". Each member needs its key.',
  },
];

const placementGroups = (key: string): PoolField => ({ key, label: 'Placement groups', type: 'number', placeholder: '32' });

const OSD_POOL: PoolField = { key: 'ceph.osd.pool_name', label: 'OSD pool', type: 'text' };

export const RBD_GUIDE: StorageDriverGuide = {
  label: 'Ceph RBD',
  summary: 'Shared by all members: instances move and fail over without a copy.',
  rank: 50,
  sources: [
    {
      name: 'new',
      label: 'A new OSD pool',
      fields: [
        ...clientFields('ceph'),
        { ...OSD_POOL, placeholder: 'The name of the pool', hint: 'If Ceph has it already, it is used as it is.' },
        placementGroups('ceph.osd.pg_num'),
      ],
    },
    {
      name: 'existing',
      label: 'An existing OSD pool',
      fields: [
        ...clientFields('ceph'),
        { ...OSD_POOL, required: true, hint: 'If Ceph lacks it, it is created.' },
        { key: 'ceph.osd.data_pool_name', label: 'Data pool', type: 'text', placeholder: 'None', hint: 'For erasure coding.' },
        { key: 'ceph.osd.force_reuse', label: 'Use it even if a different server or cluster does', type: 'bool' },
      ],
    },
  ],
  deletion: 'The OSD pool is deleted only if this pool created it, nothing else is in it, and Ceph allows that.',
};

const CEPHFS_PATH: PoolField = {
  ...{ key: 'cephfs.path', label: 'File system and directory', type: 'text', required: true },
  hint: 'Such as myfs/incus. The directory must be empty or missing.',
};

export const CEPHFS_GUIDE: StorageDriverGuide = {
  label: 'CephFS',
  summary: 'Custom volumes that instances on several members use at once. It holds no instances.',
  rank: 60,
  sources: [
    { name: 'existing', label: 'An existing file system', fields: [...clientFields('cephfs'), CEPHFS_PATH] },
    {
      name: 'new',
      label: 'A new file system, which needs a standby MDS',
      config: { 'cephfs.create_missing': 'true' },
      fields: [
        ...clientFields('cephfs'),
        CEPHFS_PATH,
        placementGroups('cephfs.osd_pg_num'),
        { key: 'cephfs.meta_pool', label: 'OSD pool for metadata', type: 'text', required: true },
        { key: 'cephfs.data_pool', label: 'OSD pool for data', type: 'text', required: true },
      ],
    },
  ],
  deletion: 'The file system and the empty directory stay in Ceph.',
};

export const CEPHOBJECT_GUIDE: StorageDriverGuide = {
  label: 'Ceph Object',
  summary: "Buckets in Ceph's S3 gateway. It holds no instances or volumes.",
  rank: 70,
  sources: [
    {
      name: 'existing',
      label: 'An existing gateway',
      fields: [
        ...clientFields('cephobject'),
        {
          key: 'cephobject.radosgw.endpoint',
          label: 'URL of the gateway',
          type: 'text',
          required: true,
          hint: 'Such as https://s3.example.com.',
        },
        { key: 'cephobject.bucket.name_prefix', label: 'Prefix of bucket names', type: 'text', placeholder: 'None' },
        {
          ...{ key: 'cephobject.radosgw.endpoint_cert_file', label: 'Certificate file', type: 'text', placeholder: 'The usual CAs' },
          hint: 'Its path on each member.',
        },
      ],
    },
  ],
  deletion: 'The gateway stays as it is, except for a radosgw user that Incus has created for this pool.',
};
