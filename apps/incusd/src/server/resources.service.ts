import { Injectable } from '@nestjs/common';
import type { Resources } from '@incus/api/host/resources.js';
import { HostResources } from '@incus/drivers/host/resources.js';
import { Settings } from '../core/config/settings.js';

/** As the contract: hardware is looked at again after this long. */
const FRESH_MS = 10_000;

/** The hardware of this member. Collecting it reads hundreds of files, so callers within a few seconds share a result. */
@Injectable()
export class ResourcesService {
  private readonly host: HostResources;
  private latest: { readonly at: number; readonly resources: Promise<Resources> } | undefined;

  constructor(@Settings settings: Settings) {
    this.host = new HostResources({ sidecarPath: settings.paths.sidecar });
  }

  async get(): Promise<Resources> {
    const now = performance.now();
    if (this.latest === undefined || now - this.latest.at > FRESH_MS) {
      this.latest = { at: now, resources: this.host.read() };
    }
    const { latest } = this;
    try {
      return await latest.resources;
    } catch (error) {
      // A failure is not remembered: the next caller tries again.
      if (this.latest === latest) this.latest = undefined;
      throw error;
    }
  }
}
