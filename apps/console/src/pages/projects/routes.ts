import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/projects', load: async () => (await import('./projects-page.js')).ProjectsPage },
  { path: '/projects/$name/{-$tab}', load: async () => (await import('./project-page.js')).ProjectPage },
];
