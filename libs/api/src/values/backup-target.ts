/** Where the server uploads a backup, instead of keeping it. */
export interface BackupTarget {
  /** `s3`. */
  protocol: string;
  /** Of the server. Its path is ignored. */
  url: string;
  bucket_name: string;
  /** The key of the object. */
  path: string;
  access_key: string;
  secret_key: string;
}
