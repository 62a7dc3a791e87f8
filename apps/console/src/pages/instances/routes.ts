import type { PageRoute } from '../../api/location.js';
import './instances.css';

export const routes: readonly PageRoute[] = [
  { path: '/instances', load: async () => (await import('./list/instances-page.js')).InstancesPage },
  // Not below `/instances`, where every word is a possible name.
  { path: '/create-instance', load: async () => (await import('./create/create-page.js')).CreatePage },
  { path: '/import-instance', load: async () => (await import('./create/import-page.js')).ImportPage },
  { path: '/instances/$name/{-$tab}', load: async () => (await import('./detail/instance-page.js')).InstancePage },
];
