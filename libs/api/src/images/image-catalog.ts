/**
 * `GET /1.0/x-image-catalog?project=P&server=URL`: the images of a simplestreams server, for clients that cannot ask it themselves.
 * Without `server`, those of `images.catalog_server`. Only architectures that this server or cluster runs. Incus has nothing like it.
 */
export interface ImageCatalog {
  /** For `source.server` of a new instance or image. */
  server: string;
  images: CatalogImage[];
}

export interface CatalogImage {
  /** The shortest that selects this architecture, such as `debian/12` or `debian/12/i386`. */
  alias: string;
  os: string;
  release: string;
  variant: string;
  architecture: string;
  /** `container` or `virtual-machine`. */
  type: string;
  size: number;
}
