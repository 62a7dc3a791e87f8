/** Directory with the exports of one owner, below INCUS_DIR/backups. */
export type ExportPlace = string & { readonly __place: unique symbol };

/** @param key Name on disk: see `instanceKey`. */
export const instancePlace = (key: string): ExportPlace => `instances/${key}` as ExportPlace;
/** @param key Name on disk: see `diskName`. */
export const customPlace = (pool: string, key: string): ExportPlace => `custom/${pool}/${key}` as ExportPlace;
