import type { RemoteImageInfo } from '@incus/api/images/image.schema.js';
import { type OciReference, ociReference, type Registry, SOURCE_DIGEST } from '@incus/api/images/oci-reference.js';
import { architectureOfNode } from '@incus/api/values/architecture.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { findProgram } from '@incus/drivers/host/programs/find-program.js';
import { installAdvice } from '@incus/drivers/host/programs/packages.js';
import { pullOciImage } from '@incus/drivers/image/oci/oci-conversion.js';
import { imageFor, imagesIn, type PlatformImage } from '@incus/drivers/image/oci/oci-manifest.js';
import type { Skopeo } from '@incus/drivers/image/oci/skopeo.js';
import type { ReceivedImage } from '@incus/drivers/image/packing/image-upload.js';
import { type ReceiveOptions, remoteFault, type RemoteServer } from './remote-server.js';

const HOST = architectureOfNode(process.arch);

/** An OCI registry. It offers an image under the digest of its manifest; the converted image gets a fingerprint of its own. */
export class OciServer implements RemoteServer {
  private found: { readonly image: OciReference; readonly properties: RemoteImageInfo['properties'] } | undefined;

  /** @param withSkopeo Its way to the network exists only during `work`. */
  constructor(
    private readonly registry: Registry,
    private readonly sidecarPath: string,
    private readonly withSkopeo: <T>(work: (skopeo: Skopeo) => Promise<T>) => Promise<T>,
  ) {}

  /** One request to the registry: Docker Hub counts them. The architecture and the date are known only after the download. */
  async find(name: string, type: string, signal: AbortSignal, host = HOST): Promise<RemoteImageInfo> {
    const { digest, architecture } = imageFor(host, await this.imagesOf(name, type, signal));
    const { repository } = ociReference(this.registry, name);
    const properties = { type: 'oci', id: name, description: `${repository} (OCI)`, [SOURCE_DIGEST]: digest };
    this.found = { image: { repository, version: `@${digest}` }, properties };
    return {
      ...{ fingerprint: digest.slice('sha256:'.length), type: 'container', architecture, properties },
      ...{ public: true, filename: '', size: 0, created_at: ZERO_TIME, expires_at: ZERO_TIME },
    };
  }

  async architectures(name: string, type: string, signal: AbortSignal): Promise<readonly string[] | undefined> {
    const names = (await this.imagesOf(name, type, signal)).map(({ architecture }) => architecture);
    return names.length === 0 || names.includes('') ? undefined : [...new Set(names)];
  }

  /** The image that {@link find} has returned. */
  async receive(_fingerprint: string, options: ReceiveOptions): Promise<ReceivedImage> {
    if (this.found === undefined) throw new Fault('internal', 'The OCI image was not looked up');
    if ((await findProgram('umoci')) === undefined) throw new Fault('internal', `OCI images need umoci. ${installAdvice('umoci')}`);
    try {
      const request = { ...options, ...this.found, host: HOST, sidecarPath: this.sidecarPath };
      return await this.withSkopeo((skopeo) => pullOciImage(skopeo, request));
    } catch (error) {
      throw remoteFault(`Failed to download the OCI image ${quote(this.found.properties['id'] ?? '')}`, error);
    }
  }

  private async imagesOf(name: string, type: string, signal: AbortSignal): Promise<PlatformImage[]> {
    if (type === 'virtual-machine') throw invalid('OCI images are only supported for containers');
    const image = ociReference(this.registry, name);
    try {
      return imagesIn(await this.withSkopeo((skopeo) => skopeo.manifest(image, signal)));
    } catch (error) {
      throw remoteFault(`Failed to look up the OCI image ${quote(name)}`, error);
    }
  }
}
