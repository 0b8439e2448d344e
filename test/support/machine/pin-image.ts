/** Gives a shell command that names an image by its digest in docker-compose.yaml, as `dstack init` demands for production. */
export function pinImage(image: string): string {
  const digest = `docker pull -q ${image} >/dev/null && docker inspect --format '{{index .RepoDigests 0}}' ${image}`;
  return `pinned=$(${digest}) && sed -i "s|${image}|$pinned|g" docker-compose.yaml`;
}
