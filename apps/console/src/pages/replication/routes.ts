import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/replication', load: async () => (await import('./replication-page.js')).ReplicationPage },
];
