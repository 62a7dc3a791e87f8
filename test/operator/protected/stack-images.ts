/** The registry with the image of the stack. Each build replaces the tag, and has its number in the variable `BUILD`. */
import type { ChildProcess } from 'node:child_process';
import type { MemberHost } from '../../fixtures/fake-cluster.js';
import { relayPort } from '../../fixtures/hosts.js';
import { OciRegistry } from '../../fixtures/oci-registry.js';

/** @param runtimeConfig The `config.json` of a root disk. */
export const buildIn = (runtimeConfig: string): string => /"BUILD=(\d+)"/.exec(runtimeConfig)?.[1] ?? 'none';

export class StackImages {
  private readonly relays: ChildProcess[] = [];
  private builds = 0;

  private constructor(
    private readonly registry: OciRegistry,
    private readonly directory: string,
    private readonly hosts: readonly MemberHost[],
    private readonly isReal: boolean,
  ) {}

  static async start(directory: string, hosts: readonly MemberHost[], isReal: boolean): Promise<StackImages> {
    return new StackImages(await OciRegistry.start(), directory, hosts, isReal);
  }

  get image(): string {
    return `localhost:${this.registry.port}/shop:latest`;
  }

  /** Makes a daemon trust the registry. */
  get environment(): Record<string, string> {
    return this.registry.environment;
  }

  /** @returns Its number. */
  publish(): string {
    if (this.builds === 0 && this.hosts.length > 0) this.relays.push(...relayPort(this.hosts, this.registry.port, this.directory));
    const build = String(++this.builds);
    this.registry.publish('shop', 'latest', { files: { build }, config: { Env: ['PATH=/bin', `BUILD=${build}`] }, isEmpty: !this.isReal });
    return build;
  }

  stop(): Promise<void> {
    for (const relay of this.relays) relay.kill();
    return this.registry.stop();
  }
}
