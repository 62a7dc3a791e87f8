/** Tables that say which devices instances have. */
export const DEVICE_TABLES: readonly string[] = [
  'instances_devices',
  'instances_devices_config',
  'instances_profiles',
  'profiles_devices',
  'profiles_devices_config',
];
