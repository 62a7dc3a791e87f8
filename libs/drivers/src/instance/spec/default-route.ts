import type { NicSpec } from './nic.js';

const rankOf = ({ mesh, addressing }: NicSpec): number => {
  if (mesh?.isEnclosed === true || (mesh !== undefined && addressing?.ipv4.gateway === 'none')) return 2;
  return mesh?.hasNat === false ? 1 : 0;
};

/** The first NIC has an application container's default route. Mesh networks that may have no way out come last. */
export const inRouteOrder = (nics: readonly NicSpec[]): NicSpec[] => nics.toSorted((a, b) => rankOf(a) - rankOf(b));
