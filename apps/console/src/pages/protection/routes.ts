import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/protection/{-$tab}', load: async () => (await import('./protection-page.js')).ProtectionPage },
];
