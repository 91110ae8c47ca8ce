/** `image-probe.js` enters an empty image in its unit. Exit code 1: it cannot, and standard output has the reason. */
import { probeImage } from '../image/probe.ts';

void probeImage(process.env.RUNTIME_DIRECTORY ?? '/tmp').then((reason) => {
  process.stdout.write(reason);
  process.exitCode = reason === '' ? 0 : 1;
});
