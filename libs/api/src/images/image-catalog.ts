/**
 * `GET /1.0/x-image-catalog?project=P&server=URL`: the images of a simplestreams server, for clients that cannot ask it themselves.
 * Without `server`, those of the public image server. Only architectures that this server or cluster runs. Incus has nothing like it.
 */
export interface ImageCatalog {
  /** For `source.server` of a new instance or image. */
  server: string;
  images: CatalogImage[];
}

export interface CatalogImage {
  /** The shortest, such as `debian/12`. */
  alias: string;
  os: string;
  release: string;
  variant: string;
  architecture: string;
  /** `container` or `virtual-machine`. */
  type: string;
  size: number;
}
