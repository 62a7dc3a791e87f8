import { Inject, Injectable } from '@nestjs/common';
import { invalid, messageOf } from '@incus/base/fault.js';
import { type DocumentCache, type KeptDocument, SimplestreamsClient } from '@incus/client/simplestreams/simplestreams-client.js';
import type { WebClient } from '@incus/client/web/web-client.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { projectWeb, requireImageServer, withProjectProxies } from '../../../core/config/outgoing-calls.js';
import { StoreOf } from '../../../core/store.port.js';
import { DirectServer } from './direct-server.js';
import { withRemoteProject } from './image-origins.js';
import { IncusServer } from './incus-server.js';
import type { RemotePlace, RemoteServer } from './remote-server.js';
import { StreamsServer } from './streams-server.js';
import { parseRegistry } from '@incus/api/images/oci-reference.js';
import { Locks } from '@incus/base/locks.js';
import { Skopeo } from '@incus/drivers/image/oci/skopeo.js';
import { Settings } from '../../../core/config/settings.js';
import { WorkScheduler } from '../../../core/operations/work-scheduler.js';
import { OciServer } from './oci-server.js';

/** Servers of images, reached as the configuration has it. */
@Injectable()
export class RemoteServers {
  private readonly documents = new RecentDocuments();
  private readonly parsing = new Locks<number>();

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Inject(WorkScheduler) private readonly scheduler: WorkScheduler,
  ) {}

  /** @throws Fault `invalid` for a place that cannot be one, `forbidden` for one that the project may not use. */
  at(project: string, place: RemotePlace): RemoteServer {
    const server = this.unscheduled(project, place);
    return {
      find: (name, type, signal, architecture) => this.lookUp(project, signal, () => server.find(name, type, signal, architecture)),
      architectures: (name, type, signal) => this.lookUp(project, signal, () => server.architectures(name, type, signal)),
      receive: (fingerprint, options) =>
        this.scheduler.run('imageDownload', { owner: project, signal: options.signal }, () => server.receive(fingerprint, options)),
    };
  }

  lookUp<T>(project: string, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    return this.scheduler.run('imageLookup', { owner: project, signal }, work);
  }

  private unscheduled(project: string, place: RemotePlace): RemoteServer {
    if (place.protocol === 'oci') return this.registry(project, place);
    if (place.protocol === 'simplestreams') return this.streams(project, place.server, place.certificate);
    const web = this.web(project, place.server, place.certificate);
    switch (place.protocol) {
      case '':
      case 'incus':
      case 'lxd':
        return new IncusServer(web, withRemoteProject(place));
      case 'direct':
        return new DirectServer(web, place);
      default:
        throw invalid(`Unsupported protocol: ${place.protocol}`);
    }
  }

  private registry(project: string, { server, certificate }: RemotePlace): RemoteServer {
    const registry = parseRegistry(server);
    this.store.readNow((view) => requireImageServer(view, project, `https://${registry.host}`));
    const { images: scratch, sidecar } = this.settings.paths;
    return new OciServer(registry, sidecar, (work) =>
      withProjectProxies(this.store, project, registry.host, (proxies) => work(new Skopeo({ registry, certificate, proxies, scratch }))),
    );
  }

  /** @param certificate Empty: a CA vouches for the server. @throws Fault `forbidden` */
  streams(project: string, url: string, certificate = ''): StreamsServer {
    const id = this.idOf(project);
    const client = new SimplestreamsClient(this.web(project, url, certificate), url, this.documents.of(`${id} ${certificate}`));
    return new StreamsServer(client, (work) => this.parsing.run(id, work));
  }

  /** Tells projects apart in caches. A name can pass to a different project. */
  idOf(project: string): number {
    return this.store.readNow((view) => getProject(view, project).id);
  }

  /** For requests to `url` on behalf of a project. @throws Fault `forbidden`; `invalid` for an invalid certificate */
  web(project: string, url: string, certificate: string): WebClient {
    this.store.readNow((view) => requireImageServer(view, project, url));
    try {
      return projectWeb(this.store, [project], { certificate });
    } catch (error) {
      throw invalid(messageOf(error));
    }
  }
}

/** Bytes of documents that are kept: a few large servers' worth. */
const KEPT_BYTES_MAX = 64 * 1024 * 1024;

/** The documents that were asked for last. */
class RecentDocuments {
  private readonly kept = new Map<string, KeptDocument>();

  /** The documents of one reader. A different project or certificate may get different answers for the same URL. */
  of(reader: string): DocumentCache {
    return {
      get: (url) => Promise.resolve(this.get(`${url} ${reader}`)),
      set: (url, document) => Promise.resolve(this.set(`${url} ${reader}`, document)),
    };
  }

  private get(url: string): KeptDocument | undefined {
    const document = this.kept.get(url);
    if (document !== undefined) {
      this.kept.delete(url);
      this.kept.set(url, document);
    }
    return document;
  }

  private set(url: string, document: KeptDocument): void {
    this.kept.delete(url);
    this.kept.set(url, document);
    let bytes = 0;
    for (const [key, { text }] of [...this.kept].reverse()) {
      bytes += text.length;
      if (bytes > KEPT_BYTES_MAX) this.kept.delete(key);
    }
  }
}
