import { Inject } from '@nestjs/common';

export type Port = ParameterDecorator & { readonly token: symbol };

/**
 * A name a class can depend on without knowing who stands behind it: use the same identifier as the interface, then
 * `@Clock private readonly clock: Clock` reads as one thing. Bound to an implementation in `daemon.module.ts` only.
 */
export function port(name: string): Port {
  const token = Symbol(name);
  return Object.assign(Inject(token), { token });
}
