// @ts-check
// The software bill of materials of a build, in CycloneDX 1.6. It has no time and no random value, so that builds stay
// reproducible.
import { createHash } from 'node:crypto';
import { lstatSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { root } from './native-compile.mjs';

/**
 * @typedef {object} Contents
 * @property {readonly string[]} modules ids of the modules in a bundle; those outside node_modules are ignored
 * @property {readonly string[]} [packages] names of npm packages that the build has beside its bundle
 *
 * @typedef {object} DebianPackage
 * @property {string} name
 * @property {string} version
 * @property {string} architecture
 * @property {string} source name of its source package, which Debian's advisories use
 * @property {string} license
 * @property {string} distro such as debian-12
 * @property {string} sha256 of the .deb file, in hex
 *
 * @typedef {{ path: string, sha256: string }} Binary a file of machine code, by its path in the build
 *
 * @typedef {{ name: string, version: string, integrity: string, license?: string }} LockedPackage
 *
 * @typedef {object} Bill
 * @property {string} name
 * @property {readonly LockedPackage[]} packages
 * @property {LockedPackage} [node] the package that delivered the build's Node
 * @property {readonly Binary[]} [binaries]
 * @property {readonly DebianPackage[]} [debian]
 */

/** @param {string} name of a file at the top of the checkout */
const readJson = (name) => JSON.parse(readFileSync(join(root, name), 'utf8'));

/**
 * The npm packages of a build as the lock file has them, each version once, in the order of their names.
 * @param {Contents} contents
 * @returns {LockedPackage[]}
 */
export function lockedPackages({ modules, packages = [] }) {
  const lock = readJson('package-lock.json').packages;
  const bundled = modules
    .filter((id) => !id.startsWith('\0'))
    .flatMap((id) => /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+/.exec(relative(root, resolve(root, id))) ?? []);
  const found = [...new Set([...bundled, ...packages.map((name) => `node_modules/${name}`)])].map((path) => {
    const { name = path.replace(/.*node_modules\//, ''), version, integrity, license } = lock[path] ?? {};
    if (integrity === undefined) throw new Error(`package-lock.json has no hash of ${path}`);
    // Otherwise the list would name code that the build does not have.
    const installed = readJson(`${path}/package.json`).version;
    if (installed !== version) throw new Error(`${path} is ${installed}, and locked at ${version}: run npm ci`);
    return { name, version, integrity, license };
  });
  const byId = new Map(found.map((one) => [`${one.name} ${one.version}`, one]));
  return [...byId].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, one]) => one);
}

/**
 * The pinned Node for each architecture, installed or not.
 * @returns {LockedPackage[]}
 */
export function lockedNodes() {
  const lock = readJson('package-lock.json').packages;
  return Object.keys(readJson('tools/node/package.json').optionalDependencies).map((name) => {
    const { version, integrity, license } = lock[`node_modules/${name}`];
    return { name, version, integrity, license };
  });
}

/**
 * @param {string} file is replaced; scanners find it by the ending .cdx.json
 * @param {Bill} bill
 */
export function writeSbom(file, { name, node, packages: locked, binaries = [], debian = [] }) {
  const project = readJson('package.json');
  const packages = [
    ...(node ? [nodeComponent(node)] : []),
    ...locked.map(npmComponent),
    ...debian.map(debianComponent),
  ].map((component) => ({ 'bom-ref': component.purl, ...component }));
  const components = [...debian.slice(0, 1).map(systemComponent), ...packages, ...binaries.map(binaryComponent)];
  const component = {
    'bom-ref': name,
    type: 'application',
    name,
    version: project.version,
    purl: `pkg:npm/${project.name}@${project.version}`,
    licenses: [{ expression: project.license }],
  };
  const contentsOfBom = {
    metadata: { component },
    components,
    dependencies: [{ ref: name, dependsOn: components.map((one) => one['bom-ref']) }],
  };
  const bom = { bomFormat: 'CycloneDX', specVersion: '1.6', serialNumber: serialOf(contentsOfBom), version: 1 };
  writeFileSync(file, `${JSON.stringify({ ...bom, ...contentsOfBom }, null, 2)}\n`);
}

/**
 * The programs and addons in a folder, in the order of their paths.
 * @param {string} folder
 * @returns {Binary[]}
 */
export function binariesIn(folder) {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .sort()
    .filter((path) => lstatSync(join(folder, path)).isFile())
    .flatMap((path) => {
      const bytes = readFileSync(join(folder, path));
      if (bytes.toString('latin1', 0, 4) !== '\x7fELF') return [];
      return [{ path, sha256: createHash('sha256').update(bytes).digest('hex') }];
    });
}

/** @param {Binary} binary */
function binaryComponent({ path, sha256 }) {
  return { 'bom-ref': path, type: 'file', name: path, hashes: [{ alg: 'SHA-256', content: sha256 }] };
}

/** @param {LockedPackage} locked */
function npmComponent({ name, version, integrity, license }) {
  const [, bits, digest = ''] = /^sha(1|256|384|512)-(\S+)/.exec(integrity) ?? [];
  if (bits === undefined) throw new Error(`package-lock.json has an unknown kind of hash for ${name}`);
  if (license === undefined) throw new Error(`package-lock.json names no licence for ${name}`);
  return {
    type: 'library',
    name,
    version,
    purl: `pkg:npm/${name.replace('@', '%40')}@${encodeURIComponent(version)}`,
    licenses: [{ expression: license }],
    hashes: [{ alg: `SHA-${bits}`, content: Buffer.from(digest, 'base64').toString('hex') }],
  };
}

/**
 * Advisories name Node by its CPE, and not by the npm package that delivers it. Syft drops the type `platform`.
 * @param {LockedPackage} locked
 */
function nodeComponent(locked) {
  const component = npmComponent(locked);
  const cpe = `cpe:2.3:a:nodejs:node.js:${component.version}:*:*:*:*:*:*:*`;
  return { ...component, type: 'application', name: 'node', cpe };
}

/**
 * Scanners choose the advisories for Debian's packages by this component.
 * @param {DebianPackage} library
 */
function systemComponent({ distro }) {
  const [name, version] = distro.split('-');
  return { 'bom-ref': distro, type: 'operating-system', name, version };
}

/** @param {DebianPackage} library */
function debianComponent({ name, version, architecture, source, license, distro, sha256 }) {
  const path = `${encodeURIComponent(name)}@${encodeURIComponent(version).replaceAll('%3A', ':')}`;
  return {
    type: 'library',
    name,
    version,
    purl: `pkg:deb/${distro.split('-')[0]}/${path}?arch=${architecture}&distro=${distro}&upstream=${source}`,
    licenses: [{ expression: license }],
    hashes: [{ alg: 'SHA-256', content: sha256 }],
  };
}

/**
 * Some tools demand a serial number. This one is a UUID of version 8, made from the contents.
 * @param {object} contents
 */
function serialOf(contents) {
  const digest = createHash('sha256').update(JSON.stringify(contents)).digest('hex');
  return digest.replace(/^(.{8})(.{4})(.{3})(.{3})(.{12}).*/, 'urn:uuid:$1-$2-8$3-8$4-$5');
}
