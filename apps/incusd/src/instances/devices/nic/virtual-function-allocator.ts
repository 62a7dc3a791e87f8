import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';

/** Picks virtual functions (SR-IOV) of cards for instances. */
export class VirtualFunctionAllocator {
  /** Those picked last come last: two instances that start at once get different ones. */
  private readonly picked = new Set<string>();

  constructor(private readonly free: (parent: string) => Promise<readonly string[]>) {}

  /** @throws Fault `invalid` when the card has none, or none that is free */
  async choose(parent: string): Promise<string> {
    const free = await this.free(parent);
    const name = free.find((one) => !this.picked.has(one)) ?? [...this.picked].find((one) => free.includes(one));
    if (name === undefined) throw invalid(`All virtual functions on parent device ${quote(parent)} are already in use`);
    this.picked.delete(name);
    this.picked.add(name);
    return name;
  }
}
