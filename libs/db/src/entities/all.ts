import { table } from './table.js';

const keyValue = (name: string, owner: string) => table(name, { id: 'id', [owner]: 'int', key: 'text', value: 'text' });
const memberKeyValue = (name: string, owner: string) =>
  table(name, { id: 'id', [owner]: 'int', node_id: 'int?', key: 'text', value: 'text' });
const devices = (name: string, owner: string) => table(name, { id: 'id', [owner]: 'int', name: 'text', type: 'int' });

export const config = table('config', { id: 'id', key: 'text', value: 'text?' });
export const nodes = table('nodes', {
  id: 'id',
  name: 'text',
  description: 'text',
  address: 'text',
  schema: 'int',
  api_extensions: 'int',
  heartbeat: 'date?',
  state: 'int',
  arch: 'int',
  failure_domain_id: 'int?',
});
export const clusterGroups = table('cluster_groups', { id: 'id', name: 'text', description: 'text' });
export const projects = table('projects', { id: 'id', name: 'text', description: 'text' });
export const projectsConfig = keyValue('projects_config', 'project_id');
export const certificates = table('certificates', {
  id: 'id',
  fingerprint: 'text',
  type: 'int',
  name: 'text',
  certificate: 'text',
  restricted: 'int',
  description: 'text',
});
export const certificatesTokens = table('certificates_tokens', {
  id: 'id',
  secret_hash: 'text',
  name: 'text',
  description: 'text',
  restricted: 'int',
  expires_at: 'date?',
});
export const profiles = table('profiles', { id: 'id', name: 'text', description: 'text', project_id: 'int' });
export const profilesConfig = keyValue('profiles_config', 'profile_id');
export const profilesDevices = devices('profiles_devices', 'profile_id');
export const profilesDevicesConfig = keyValue('profiles_devices_config', 'profile_device_id');
export const images = table('images', {
  id: 'id',
  fingerprint: 'text',
  filename: 'text',
  size: 'int',
  public: 'int',
  architecture: 'int',
  creation_date: 'date?',
  expiry_date: 'date?',
  upload_date: 'date',
  cached: 'int',
  last_use_date: 'date?',
  auto_update: 'int',
  project_id: 'int',
  type: 'int',
});
export const imagesProperties = table('images_properties', { id: 'id', image_id: 'int', type: 'int', key: 'text', value: 'text?' });
export const imagesAliases = table('images_aliases', { id: 'id', name: 'text', image_id: 'int', description: 'text', project_id: 'int' });
export const imagesNodes = table('images_nodes', { id: 'id', image_id: 'int', node_id: 'int' });
export const imagesSource = table('images_source', {
  id: 'id',
  image_id: 'int',
  server: 'text',
  protocol: 'int',
  certificate: 'text',
  alias: 'text',
});
export const instances = table('instances', {
  id: 'id',
  node_id: 'int',
  name: 'text',
  architecture: 'int',
  type: 'int',
  ephemeral: 'int',
  creation_date: 'date',
  stateful: 'int',
  last_use_date: 'date?',
  description: 'text',
  project_id: 'int',
  expiry_date: 'date?',
});
export const instancesConfig = keyValue('instances_config', 'instance_id');
export const instancesDevices = devices('instances_devices', 'instance_id');
export const instancesDevicesConfig = keyValue('instances_devices_config', 'instance_device_id');
export const instancesProfiles = table('instances_profiles', { id: 'id', instance_id: 'int', profile_id: 'int', apply_order: 'int' });
export const instancesSnapshots = table('instances_snapshots', {
  id: 'id',
  instance_id: 'int',
  name: 'text',
  creation_date: 'date',
  stateful: 'int',
  description: 'text',
  expiry_date: 'date?',
});
export const instancesSnapshotsConfig = keyValue('instances_snapshots_config', 'instance_snapshot_id');
export const instancesSnapshotsDevices = devices('instances_snapshots_devices', 'instance_snapshot_id');
export const instancesSnapshotsDevicesConfig = keyValue('instances_snapshots_devices_config', 'instance_snapshot_device_id');
export const instancesBackups = table('instances_backups', {
  id: 'id',
  instance_id: 'int',
  name: 'text',
  creation_date: 'date?',
  expiry_date: 'date?',
  container_only: 'int',
  optimized_storage: 'int',
});
export const networks = table('networks', { id: 'id', project_id: 'int', name: 'text', description: 'text', state: 'int', type: 'int' });
export const networksConfig = memberKeyValue('networks_config', 'network_id');
export const networksNodes = table('networks_nodes', { id: 'id', network_id: 'int', node_id: 'int', state: 'int' });
export const networksAcls = table('networks_acls', {
  id: 'id',
  project_id: 'int',
  name: 'text',
  description: 'text',
  ingress: 'text',
  egress: 'text',
});
export const networksAclsConfig = keyValue('networks_acls_config', 'network_acl_id');
export const networksAddressSets = table('networks_address_sets', {
  id: 'id',
  project_id: 'int',
  name: 'text',
  addresses: 'text',
  description: 'text',
});
export const networksAddressSetsConfig = keyValue('networks_address_sets_config', 'network_address_set_id');
export const networksForwards = table('networks_forwards', {
  id: 'id',
  network_id: 'int',
  node_id: 'int?',
  listen_address: 'text',
  description: 'text',
  ports: 'text',
});
export const networksForwardsConfig = keyValue('networks_forwards_config', 'network_forward_id');
export const networksZones = table('networks_zones', { id: 'id', project_id: 'int', name: 'text', description: 'text' });
export const networksZonesConfig = keyValue('networks_zones_config', 'network_zone_id');
export const networksZonesRecords = table('networks_zones_records', {
  id: 'id',
  network_zone_id: 'int',
  name: 'text',
  description: 'text',
  entries: 'text',
});
export const networksZonesRecordsConfig = keyValue('networks_zones_records_config', 'network_zone_record_id');
export const networksIntegrations = table('networks_integrations', { id: 'id', name: 'text', description: 'text', type: 'int' });
export const networksIntegrationsConfig = keyValue('networks_integrations_config', 'network_integration_id');
export const storagePools = table('storage_pools', { id: 'id', name: 'text', driver: 'text', description: 'text', state: 'int' });
export const storagePoolsConfig = memberKeyValue('storage_pools_config', 'storage_pool_id');
export const storagePoolsNodes = table('storage_pools_nodes', { id: 'id', storage_pool_id: 'int', node_id: 'int', state: 'int' });
export const storageVolumes = table('storage_volumes', {
  id: 'id',
  name: 'text',
  storage_pool_id: 'int',
  node_id: 'int?',
  type: 'int',
  description: 'text',
  project_id: 'int',
  content_type: 'int',
  creation_date: 'date',
});
export const storageVolumesConfig = keyValue('storage_volumes_config', 'storage_volume_id');
export const storageVolumesSnapshots = table('storage_volumes_snapshots', {
  id: 'id',
  storage_volume_id: 'int',
  name: 'text',
  description: 'text',
  expiry_date: 'date?',
  creation_date: 'date',
});
export const storageVolumesBackups = table('storage_volumes_backups', {
  id: 'id',
  storage_volume_id: 'int',
  name: 'text',
  creation_date: 'date?',
  expiry_date: 'date?',
  volume_only: 'int',
  optimized_storage: 'int',
});
export const storageBucketsBackups = table('storage_buckets_backups', {
  id: 'id',
  storage_bucket_id: 'int',
  name: 'text',
  creation_date: 'date?',
  expiry_date: 'date?',
  node_id: 'int?',
});
export const storageVolumesSnapshotsConfig = keyValue('storage_volumes_snapshots_config', 'storage_volume_snapshot_id');
export const warnings = table('warnings', {
  id: 'id',
  node_id: 'int?',
  project_id: 'int?',
  entity_type_code: 'int?',
  entity_id: 'int?',
  uuid: 'text',
  type_code: 'int',
  status: 'int',
  first_seen_date: 'date',
  last_seen_date: 'date',
  updated_date: 'date?',
  last_message: 'text',
  count: 'int',
});

/** Tables without a key of their own (`images_profiles`, `nodes_roles`, …) are reached by SQL only. */
export const entities = [
  config,
  nodes,
  clusterGroups,
  projects,
  projectsConfig,
  certificates,
  certificatesTokens,
  profiles,
  profilesConfig,
  profilesDevices,
  profilesDevicesConfig,
  images,
  imagesProperties,
  imagesAliases,
  imagesNodes,
  imagesSource,
  instances,
  instancesConfig,
  instancesDevices,
  instancesDevicesConfig,
  instancesProfiles,
  instancesSnapshots,
  instancesSnapshotsConfig,
  instancesSnapshotsDevices,
  instancesSnapshotsDevicesConfig,
  instancesBackups,
  networks,
  networksConfig,
  networksNodes,
  networksAcls,
  networksAclsConfig,
  networksAddressSets,
  networksAddressSetsConfig,
  networksForwards,
  networksForwardsConfig,
  networksZones,
  networksZonesConfig,
  networksZonesRecords,
  networksZonesRecordsConfig,
  networksIntegrations,
  networksIntegrationsConfig,
  storagePools,
  storagePoolsConfig,
  storagePoolsNodes,
  storageVolumes,
  storageVolumesConfig,
  storageVolumesSnapshots,
  storageVolumesSnapshotsConfig,
  storageVolumesBackups,
  storageBucketsBackups,
  warnings,
];
