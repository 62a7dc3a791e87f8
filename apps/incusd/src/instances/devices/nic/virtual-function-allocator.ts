import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';

/** Allocates SR-IOV virtual functions to instances. */
export class VirtualFunctionAllocator {
  /** In order of allocation. The oldest is reused first, so concurrent starts get different functions. */
  private readonly picked = new Set<string>();

  constructor(private readonly free: (parent: string) => Promise<readonly string[]>) {}

  /** @throws Fault `invalid` if the card has no free virtual function */
  async choose(parent: string): Promise<string> {
    const free = await this.free(parent);
    const name = free.find((one) => !this.picked.has(one)) ?? [...this.picked].find((one) => free.includes(one));
    if (name === undefined) throw invalid(`All virtual functions on parent device ${quote(parent)} are already in use`);
    this.picked.delete(name);
    this.picked.add(name);
    return name;
  }
}
