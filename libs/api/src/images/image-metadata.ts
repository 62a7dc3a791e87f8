/** `metadata.yaml` of an image, and `/1.0/instances/{name}/metadata`. Fields are in the order of the contract. */

export interface ImageMetadata {
  architecture: string;
  /** Unix time in seconds. */
  creation_date: number;
  /** Unix time in seconds. */
  expiry_date: number;
  properties: Record<string, string>;
  templates: Record<string, ImageMetadataTemplate | null>;
}

export interface ImageMetadataTemplate {
  when: string[];
  create_only: boolean;
  template: string;
  properties: Record<string, string>;
  uid?: string;
  gid?: string;
  mode?: string;
}
