import type { PageRoute } from '../../api/location.js';
import './storage.css';

export const routes: readonly PageRoute[] = [
  { path: '/storage', load: async () => (await import('./pools-page.js')).PoolsPage },
  { path: '/storage/$pool/{-$tab}', load: async () => (await import('./pool-page.js')).PoolPage },
  { path: '/storage/$pool/volumes/$volume/{-$tab}', load: async () => (await import('./volume-page.js')).VolumePage },
  { path: '/storage/$pool/buckets/$bucket', load: async () => (await import('./bucket-page.js')).BucketPage },
];
