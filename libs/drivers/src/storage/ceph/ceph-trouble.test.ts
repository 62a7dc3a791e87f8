import { expect, test } from '@jest/globals';
import { troubleIn } from './ceph-trouble.js';

const NO_KEYRING = 'auth: unable to find a keyring on /etc/ceph/keyring: (2) No such file or directory\n';
const BAD_METHOD = 'monclient(hunting): handle_auth_bad_method server allowed_methods [2] but i only support [1]\n';
const NO_CONFIG = 'failed to fetch mon config (--no-mon-config to skip)';

/** As Ceph 16 prints them. */
test.each([
  [NO_KEYRING + BAD_METHOD + NO_CONFIG, 'misconfigured'],
  ['global_init: unable to open config file from search list /etc/ceph/ceph.conf', 'misconfigured'],
  [BAD_METHOD + NO_CONFIG, 'denied'],
  [' error stat-ing p/rbd_id.empty: (1) Operation not permitted', 'denied'],
  ["rbd: couldn't connect to the cluster!\nrbd: listing images failed: (13) Permission denied", 'denied'],
  ['failed to add image to trash: (122) Disk quota exceeded\nrbd: delete error: (2) No such file or directory', 'full'],
  ['rbd: create error: (110) Connection timed out', 'silent'],
  [`${NO_KEYRING}rbd: error opening image x: (2) No such file or directory`, undefined],
  ['rbd: unprotecting snap failed: (16) Device or resource busy', undefined],
])('%s is %s', (stderr, trouble) => expect(troubleIn(stderr)).toBe(trouble));
