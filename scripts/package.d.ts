export function makePackages(options: {
  out: string;
  archs?: string[];
  release?: string;
  debOnly?: boolean;
}): Promise<string[]>;
