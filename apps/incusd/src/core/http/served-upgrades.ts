/** Contract routes that are connection upgrades, which the router does not know: for `docs/reference/compatibility.md`. */
export const SERVED_UPGRADES: readonly string[] = [
  'GET /1.0/events',
  'GET /1.0/operations/{id}/websocket',
  'GET /1.0/instances/{name}/sftp',
  'GET /1.0/storage-pools/{poolName}/volumes/{type}/{volumeName}/sftp',
  'GET /1.0/instances/{name}/nbd',
  'POST /1.0/instances/{name}/port-forward',
  'GET /1.0/storage-pools/{poolName}/volumes/{type}/{volumeName}/nbd',
];
