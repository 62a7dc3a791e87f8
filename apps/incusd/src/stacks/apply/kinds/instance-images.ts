import { Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { InstanceSource } from '@incus/api/instances/instance.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { DEFAULT_PROJECT } from '../../../core/access/caller.js';
import { requireImageServer } from '../../../core/config/outgoing-calls.js';
import { ImageSource, isRemote, type SourceImage } from '../../../instances/images/image-source.port.js';
import type { Scene } from '../core/scene.js';

export interface KnownImage {
  /** Undefined: it is on a different server, or there is none. */
  readonly image: SourceImage | undefined;
  /** Undefined: any. */
  readonly architectures: readonly string[] | undefined;
}

const NO_IMAGE: KnownImage = { image: undefined, architectures: undefined };

/** Makes sure that the images of a plan exist. Each is looked up once. */
@Injectable()
export class InstanceImages {
  private readonly known = new WeakMap<Scene, Map<string, Promise<KnownImage>>>();

  constructor(@ImageSource private readonly images: ImageSource) {}

  /** @param type Empty: any. @param isUpdate An update may use a stored login, which this lookup lacks. @throws Fault */
  async require(scene: Scene, wanted: ApplyObject, type: string, isUpdate = false): Promise<KnownImage> {
    const { source, project } = wanted;
    if (source === null) return NO_IMAGE;
    const known = this.known.get(scene) ?? new Map<string, Promise<KnownImage>>();
    const key = JSON.stringify([project, type, source, isUpdate, wanted.pull]);
    const found = known.get(key) ?? this.lookUp(scene, wanted, source, type, !isUpdate);
    this.known.set(scene, known.set(key, found));
    return found;
  }

  private async lookUp(scene: Scene, wanted: ApplyObject, source: InstanceSource, type: string, mustExist: boolean): Promise<KnownImage> {
    const { project } = wanted;
    // Images are looked up in the real database, which lacks a project that this plan creates.
    const isNew = scene.isNewProject(project);
    const caller = scene.callerOf({ ...wanted, project: isNew ? DEFAULT_PROJECT : project });
    if (isRemote(source)) {
      scene.read((view) => requireImageServer(view, project, source.server ?? ''));
      // Registries limit the number of requests, and a launch takes a cached image without one.
      const mayTakeCached = mustExist || wanted.pull === 'never';
      if (mayTakeCached && !isNew && (await this.images.cached(caller, source, type)) !== undefined) return NO_IMAGE;
      if (wanted.pull === 'never')
        throw invalid(`The server does not have image ${quote(wanted.image)}, and may not pull it. Remove pull_policy`);
      return { image: undefined, architectures: await this.images.architectures(caller, source, type, { mustExist }) };
    }
    if (isNew && scene.read((view) => effectiveProject(view, project, 'images')) === project)
      throw invalid(`The new project has no image ${quote(wanted.image)}. Name the image with its remote, or set features.images=false`);
    const image = await this.images.find(caller, source);
    if (type !== '' && image.type !== type) throw invalid(`The image is for a ${image.type}, but the instance is a ${type}`);
    return { image, architectures: [image.architecture] };
  }
}
