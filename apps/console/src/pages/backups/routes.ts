import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/backups', load: async () => (await import('./backups-page.js')).BackupsPage },
  { path: '/backups/$repository/{-$tab}', load: async () => (await import('./repository-page.js')).RepositoryPage },
];
