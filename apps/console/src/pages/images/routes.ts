import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/images', load: async () => (await import('./images-page.js')).ImagesPage },
  { path: '/images/$fingerprint/{-$tab}', load: async () => (await import('./image-page.js')).ImagePage },
];
