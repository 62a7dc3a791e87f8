/** Identifies the instance, custom volume or bucket that backups or snapshots belong to. Stays the same when the owner is renamed. */
export type OwnerKey = string & { readonly __owner: unique symbol };

export const instanceOwner = (id: number): OwnerKey => `instance/${id}` as OwnerKey;
export const volumeOwner = (id: number): OwnerKey => `volume/${id}` as OwnerKey;
export const bucketOwner = (id: number): OwnerKey => `bucket/${id}` as OwnerKey;

export const isInstanceOwner = (owner: OwnerKey): boolean => owner.startsWith('instance/');
