import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { architectureOfNode, supportedArchitectures } from '@incus/api/values/architecture.js';
import { VERSION } from '../../../core/config/version.js';
import { remoteFault, type RemotePlace } from './remote-server.js';
import { RemoteServers } from './remote-servers.js';

export interface ImageLocation {
  readonly place: RemotePlace;
  /** The image's hash. Empty: unknown. */
  readonly name: string;
}

/** Addresses that tell in the headers of their answer where an image is, for this machine, and what its hash is. */
@Injectable()
export class ImageLocations {
  constructor(@Inject(RemoteServers) private readonly servers: RemoteServers) {}

  /** Without these headers the address is that of the file itself. @throws Fault `unavailable`; `invalid` when one is missing */
  async resolve(project: string, url: string, signal: AbortSignal): Promise<ImageLocation> {
    const headers = {
      'incus-server-architectures': supportedArchitectures(architectureOfNode(process.arch)).join(', '),
      'incus-server-version': VERSION,
    };
    const reply = await this.servers
      .web(project, url, '')
      .follow(url, { method: 'HEAD', headers, signal })
      .catch((error: unknown) => {
        throw remoteFault('Failed looking up the image', error);
      });
    reply.destroy();
    const text = (name: string): string => {
      const value = reply.headers[name.toLowerCase()];
      if (typeof value !== 'string' || value === '') throw invalid(`Missing ${name} header`);
      return value;
    };
    const isPlain = reply.headers['incus-image-hash'] === undefined && reply.headers['incus-image-url'] === undefined;
    const [name, server] = isPlain ? ['', url] : [text('Incus-Image-Hash'), text('Incus-Image-URL')];
    return { name, place: { server, protocol: 'direct', certificate: '', secret: '', project: '' } };
  }
}
