import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import { type ImageUpdate, type ImageUpdateSource, recordedSource, withoutCredentials } from '@incus/api/images/image-updates.js';
import type { RemoteImageInfo } from '@incus/api/images/image.schema.js';
import { SOURCE_DIGEST } from '@incus/api/images/oci-reference.js';
import { architectureId, architectureOf, architectureOfNode, supportedArchitectures } from '@incus/api/values/architecture.js';
import { findImage } from '@incus/db/repositories/images/images.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { RemoteServers } from '../images/remote/remote-servers.js';
import { withStoredLogin } from '../images/remote/stored-login.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceSummaries } from '../listing/instance-summaries.service.js';

/** For the whole request: a person waits for a table. */
const TIME_LIMIT_MS = 15_000;

/** `GET /1.0/x-image-updates`. It asks each distinct source once, and downloads no image. */
@Injectable()
export class ImageUpdates {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceSummaries) private readonly summaries: InstanceSummaries,
    @Inject(RemoteServers) private readonly servers: RemoteServers,
  ) {}

  /** @param names Empty: all that the caller may view. */
  async list(caller: Caller, names: readonly string[]): Promise<ImageUpdate[]> {
    const visible = await this.summaries.records(caller, names);
    const instances = this.store.readNow((view) => visible.flatMap(({ id }) => findInstanceById(view, id) ?? []));
    const timeLimit = AbortSignal.timeout(TIME_LIMIT_MS);
    const signal = AbortSignal.any([caller.signal, timeLimit]);
    const lookups = new Map<string, Promise<RemoteImageInfo>>();
    // Projects share no lookup: each has its own restrictions and logins.
    const newest = (instance: InstanceRecord, source: ImageUpdateSource): Promise<RemoteImageInfo> => {
      const { project, type, architecture } = instance;
      const key = JSON.stringify([project, type, architecture, source.server, source.protocol, source.certificate, source.alias]);
      const found = lookups.get(key) ?? this.lookUp(instance, source, signal);
      lookups.set(key, found);
      return found;
    };
    return Promise.all(
      instances.map(async (instance): Promise<ImageUpdate> => {
        const source = this.store.readNow((view) => sourceOf(view, instance));
        const shown = source === undefined ? null : { ...source, server: withoutCredentials(source.server) };
        const unknown = { name: instance.name, project: instance.project, status: 'unknown', source: shown, fingerprint: '' } as const;
        if (source === undefined) return { ...unknown, error: 'Its image did not come from an alias or tag on an image server' };
        try {
          const { fingerprint, architecture } = await newest(instance, source);
          if (architecture !== '' && architectureId(architecture) !== instance.architecture)
            return { ...unknown, error: `The image server offered an image for ${architecture}` };
          return { ...unknown, status: hasImage(instance, fingerprint) ? 'current' : 'available', fingerprint, error: '' };
        } catch (error) {
          return { ...unknown, error: timeLimit.aborted ? `No answer within ${TIME_LIMIT_MS / 1000} s` : publicMessageOf(error) };
        }
      }),
    );
  }

  private async lookUp(instance: InstanceRecord, source: ImageUpdateSource, signal: AbortSignal): Promise<RemoteImageInfo> {
    const { project, type } = instance;
    const architecture = architectureOf(instance.architecture);
    // The answer must be the image that a rebuild on the instance's member would take.
    const foreign = supportedArchitectures(architectureOfNode(process.arch)).includes(architecture) ? undefined : architecture;
    const server = this.store.readNow((view) => withStoredLogin(view, project, source));
    return this.servers.at(project, { ...source, server, secret: '', project: '' }).find(source.alias, type, signal, foreign);
  }
}

/** An OCI image has a different fingerprint here than at its source. */
const hasImage = ({ config }: InstanceRecord, offered: string): boolean =>
  config['volatile.base_image'] === offered || config[`image.${SOURCE_DIGEST}`] === `sha256:${offered}`;

/** Instances of earlier releases have no recorded source, but their image may still know its own. */
function sourceOf(view: View, { project, config }: InstanceRecord): ImageUpdateSource | undefined {
  const recorded = recordedSource(config);
  const fingerprint = config['volatile.base_image'] ?? '';
  if (recorded !== undefined || fingerprint === '') return recorded;
  const origin = findImage(view, project, fingerprint)?.origin;
  if (origin === undefined || origin.protocol === 'direct') return undefined;
  const { server, protocol, alias, certificate } = origin;
  return { server, protocol, alias, certificate };
}
