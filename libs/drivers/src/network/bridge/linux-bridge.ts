import { ipBatch, ipShow } from '../../host/network/ip.js';
import type { IpLink } from '../links/interface-state.js';
import { exists } from '../links/link-files.js';
import { readdir } from '../../host/lanes/files.js';
import { createLine, observeLines, parseObserved, tunnelRemoval } from './bridge-links.js';
import type { BridgeOwnership } from './bridge-ownership.js';
import type { HostBridge } from './host-bridge.js';

/** A bridge of the kernel: `bridge.driver=native`. */
export class LinuxBridge implements HostBridge {
  constructor(
    readonly name: string,
    private readonly ownership: BridgeOwnership,
  ) {}

  async isForeign(hwaddr: string): Promise<boolean> {
    return (await exists(`/sys/class/net/${this.name}`)) && !(await this.ownership.ownsLink(hwaddr));
  }

  async ensure(hwaddr: string): Promise<void> {
    if (!(await exists(`/sys/class/net/${this.name}`))) await ipBatch([createLine(this.name, hwaddr)]);
    await this.ownership.markLink();
  }

  async observe(): Promise<ReturnType<typeof parseObserved>> {
    return parseObserved(await ipShow(observeLines(this.name, await this.mayHaveTunnels())));
  }

  async holderOf({ master }: IpLink): Promise<string | undefined> {
    return master;
  }

  attach(port: string): Promise<void> {
    return ipBatch([`link set dev ${port} master ${this.name} up`]);
  }

  async detach(port: string): Promise<void> {
    if (await exists(`/sys/class/net/${this.name}/brif/${port}`)) await ipBatch([`link set dev ${port} nomaster`]);
  }

  async remove(): Promise<void> {
    if (!(await this.ownership.ownsLink())) return;
    const observed = (await this.mayHaveTunnels()) ? await this.observe() : undefined;
    const own = observed && (await this.ownership.ownPart(observed));
    await ipBatch([...tunnelRemoval(this.name, own?.ports ?? []), `link del dev ${this.name}`]);
  }

  private async mayHaveTunnels(): Promise<boolean> {
    return (await readdir(`/sys/class/net/${this.name}/brif`)).some((port) => port.startsWith(`${this.name}-`));
  }
}
