import type { PageRoute } from '../../api/location.js';
import './cluster.css';

export const routes: readonly PageRoute[] = [
  { path: '/cluster', load: async () => (await import('./cluster-page.js')).ClusterPage },
  { path: '/cluster/$member/{-$tab}', load: async () => (await import('./member-page.js')).MemberPage },
  // Not below `/cluster`, where every word is a possible name.
  { path: '/upgrade', load: async () => (await import('./upgrade-page.js')).UpgradePage },
];
