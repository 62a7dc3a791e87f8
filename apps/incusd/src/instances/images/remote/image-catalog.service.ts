import { Inject, Injectable } from '@nestjs/common';
import type { ImageCatalog } from '@incus/api/images/image-catalog.js';
import { architectureOf, architectureOfNode } from '@incus/api/values/architecture.js';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Store } from '@incus/db/store/store.js';
import type { OfferedImage } from '@incus/drivers/documents/image-lists.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { runnableImages } from './catalog-images.js';
import { RemoteServers } from './remote-servers.js';
import type { StreamsServer } from './streams-server.js';

/** A person waits in front of a form. */
const TIME_LIMIT_MS = 10_000;
const KEPT_MS = 10 * 60_000;
const SERVERS_MAX = 8;

interface Kept {
  readonly expiresAt: number;
  readonly images: Promise<readonly OfferedImage[]>;
}

/** Lists an image server for the web console, whose policy lets it connect to this daemon only. */
@Injectable()
export class ImageCatalogService {
  /** By project and URL, the oldest first. Callers of a project that ask at the same time share one download. */
  private readonly kept = new Map<string, Kept>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(RemoteServers) private readonly servers: RemoteServers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /**
   * @param named Empty: `images.catalog_server`.
   * @throws Fault `invalid`, `forbidden` for a server that the project may not use, `unavailable`
   */
  async show(project: string, named: string): Promise<ImageCatalog> {
    const server = named || globalConfigNow(this.store).text('images.catalog_server');
    if (!/^https?:\/\//.test(server) || !URL.canParse(server))
      throw invalid(`Invalid image server ${quote(server)}: expected a URL that begins with https:// or http://`);
    // This checks the project's restrictions, also when the list is cached.
    const client = this.servers.streams(project, server);
    return {
      server,
      images: runnableImages(
        await this.imagesAt(`${this.servers.idOf(project)} ${client.url}`, () =>
          this.servers.lookUp(project, undefined, () => download(client)),
        ),
        this.architectures(),
      ),
    };
  }

  private architectures(): ReadonlySet<string> {
    // A server records its architecture when it becomes a member.
    if (!this.thisMember.isClustered) return new Set([architectureOfNode(process.arch)]);
    const hosts = nodesNow(this.store).filter((node) => node.state !== 'pending' && !isWitness(node));
    return new Set(hosts.map(({ arch }) => architectureOf(arch)));
  }

  private imagesAt(key: string, list: () => Promise<OfferedImage[]>): Promise<readonly OfferedImage[]> {
    const known = this.kept.get(key);
    if (known !== undefined && performance.now() < known.expiresAt) return known.images;
    const entry = { expiresAt: performance.now() + KEPT_MS, images: list() };
    this.kept.delete(key);
    this.kept.set(key, entry);
    for (const old of [...this.kept.keys()].slice(0, -SERVERS_MAX)) this.kept.delete(old);
    // The caller gets the error, and the next one tries again.
    entry.images.catch(() => this.kept.get(key) === entry && this.kept.delete(key));
    return entry.images;
  }
}

async function download(client: StreamsServer): Promise<OfferedImage[]> {
  const signal = AbortSignal.timeout(TIME_LIMIT_MS);
  try {
    return await client.offered(signal);
  } catch (cause) {
    if (cause instanceof Fault && cause.kind === 'forbidden') throw cause;
    const reason = signal.aborted ? `no complete answer within ${TIME_LIMIT_MS / 1000} s` : messageOf(cause);
    const advice = 'Check the address, the network and core.proxy_https';
    throw new Fault('unavailable', `Cannot list the images of ${quote(new URL(client.url).host)}: ${reason}. ${advice}`, {}, { cause });
  }
}
