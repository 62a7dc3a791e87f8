import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { type ApiRoute, apiRoute, writeApiRules } from '@incus/drivers/network/floating/address-guard.js';
import { existsSync, rmSync, writeFileSync } from '@incus/drivers/host/lanes/blocking.js';
import { Settings } from '../../core/config/settings.js';
import { API_ADDRESS_KEY } from '../../networks/listeners/listener-checks.js';
import { HttpsListener } from '../../server/https-listener.js';
import { ServerConfigService } from '../../server/server-config.service.js';

/** The firewall rules that lead the API's floating address to this member's `core.https_address`, and nowhere else. */
@Injectable()
export class ApiRules {
  /** Undefined for no rules, null for those of an earlier daemon. */
  private written: ApiRoute | undefined | null;
  /** Exists while the firewall has the rules. */
  private readonly mark: string;

  constructor(
    @Settings private readonly settings: Settings,
    @Inject(ServerConfigService) private readonly server: ServerConfigService,
    @Inject(HttpsListener) private readonly https: HttpsListener,
  ) {
    this.mark = `${settings.paths.run}/floating.api`;
    this.written = existsSync(this.mark) ? null : undefined;
  }

  /** The address that the rules in the firewall are for. */
  get address(): string | undefined {
    return this.written?.address;
  }

  /** Undefined without a floating address, and if this member cannot serve the API there. */
  get wanted(): ApiRoute | undefined {
    const [address, listener] = [this.server.config()[API_ADDRESS_KEY], this.https.address];
    return address && listener ? apiRoute(canonicalValue(address), listener) : undefined;
  }

  /** @param route Undefined removes the rules. @throws Fault */
  async write(route: ApiRoute | undefined): Promise<void> {
    if (isDeepStrictEqual(route, this.written)) return;
    writeFileSync(this.mark, '');
    if (!this.settings.fake) await writeApiRules(route);
    if (route === undefined) rmSync(this.mark);
    this.written = route;
  }
}
