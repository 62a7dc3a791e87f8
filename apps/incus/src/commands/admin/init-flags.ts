import type { FlagValues } from '../../cli/flags.js';
import { boolFlag, intFlag, textFlag } from '../../cli/flags.js';

export const INIT_FLAGS = {
  auto: boolFlag('Automatic (non-interactive) mode'),
  minimal: boolFlag('Minimal configuration (non-interactive)'),
  preseed: boolFlag('Pre-seed mode, expects YAML config from stdin'),
  cluster: textFlag('Like --auto, as the first member NAME of a new cluster with a mesh network'),
  join: textFlag('Join a cluster with the TOKEN of "incus cluster add"; "-" reads it from stdin'),
  witness: boolFlag('Join a cluster as a witness, which votes and holds no instances'),
  dump: boolFlag('Dump YAML config to stdout'),
  'manage-firewalls': boolFlag('Keep the needed rules in Docker, ufw and firewalld, with --auto, --minimal or --cluster'),
  'network-address': textFlag('Address to bind to (default: none)'),
  'network-port': intFlag('Port to bind to (default: 8443)', { initial: -1 }),
  'storage-backend': textFlag('Storage backend to use (btrfs, dir, lvm or zfs, default: dir)'),
  'storage-create-device': textFlag('Setup device based storage using DEVICE'),
  'storage-create-loop': intFlag('Setup loop based storage with SIZE in GiB', { initial: -1 }),
  'storage-pool': textFlag('Storage pool to use or create'),
};
export type InitFlags = FlagValues<typeof INIT_FLAGS>;
