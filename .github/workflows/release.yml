# Publishes the tag vX.Y.Z. CONTRIBUTING.md has the steps, and the settings that the repository needs.
#
#   test, figures, build ──► image ──► chart ──► pypi ──► site, release
#
# PyPI never takes a version twice, so it comes after the uploads that can be repeated.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

defaults:
  run:
    shell: bash # with pipefail

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  figures:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Check that the published figures are of this version
        run: |
          make .venv/.dev
          .venv/bin/python -m tests.check_figures

  build:
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pages: read
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - id: names
        name: Check the tag, and name the image
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -qxF "__version__ = \"$version\"" cqs/__init__.py ||
            { echo "::error::Set the version in cqs/__init__.py to $version, and tag again."; exit 1; }
          grep -qF "## [$version]" CHANGELOG.md ||
            { echo "::error::Give CHANGELOG.md a section for $version, and tag again."; exit 1; }
          echo "version=$version" >> "$GITHUB_OUTPUT"
          echo "image=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_OUTPUT"
      - id: pages
        uses: actions/configure-pages@v6
      - id: links
        name: Link the package to the repository and the manual
        env:
          SITE: ${{ steps.pages.outputs.base_url }}
        run: |
          cat >> pyproject.toml <<END

          [project.urls]
          Documentation = "$SITE/"
          Changelog = "$SITE/CHANGELOG.html"
          Source = "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          END
      - name: Build the package
        run: |
          pipx run build --outdir dist/python
          pipx run twine check --strict dist/python/*
      - name: Build the chart
        env:
          IMAGE: ${{ steps.names.outputs.image }}
          VERSION: ${{ steps.names.outputs.version }}
        run: |
          yq --inplace '.image.repository = strenv(IMAGE)' deploy/helm/cqs/values.yaml
          helm package deploy/helm/cqs --version "$VERSION" --app-version "$VERSION" --destination dist/chart
      - name: Build the manual
        env:
          VERSION: ${{ steps.names.outputs.version }}
        run: |
          make site
          mkdir dist/manual
          tar -czf "dist/manual/cqs-manual-$VERSION.tar.gz" -C build site
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist
          if-no-files-found: error
      - uses: actions/upload-pages-artifact@v4
        with:
          path: build/site
          retention-days: 30 # as long as a failed job can be run again; the default is one day

  image:
    needs: [test, figures, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - name: Start the image on its real base, and wait for its health check
        run: |
          docker build -f deploy/compose/Dockerfile -t cqs --load .
          docker run --detach --name cqs --publish 127.0.0.1:9324:9324 --env CQS_JOURNAL=full cqs
          trap 'docker logs cqs' EXIT
          timeout 90 sh -c 'until docker inspect -f "{{.State.Health.Status}}" cqs | grep -x healthy; do sleep 1; done'
          curl -fsS http://127.0.0.1:9324/ready
          docker exec cqs cqs create orders
          docker exec cqs cqs send orders hello
          docker exec cqs cqs receive orders --delete
          docker stop cqs
          test "$(docker wait cqs)" = 0
      - name: Audit that server's journal with the image that has Spark
        run: |
          docker build -f deploy/compose/Dockerfile --target audit -t cqs-audit --load .
          docker run --volumes-from cqs cqs-audit audit stream journal --once
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - id: push
        uses: docker/build-push-action@v7
        with:
          context: .
          file: deploy/compose/Dockerfile
          platforms: linux/amd64,linux/arm64
          push: true
          tags: ${{ needs.build.outputs.image }}:${{ needs.build.outputs.version }}
          labels: |
            org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
            org.opencontainers.image.revision=${{ github.sha }}
            org.opencontainers.image.version=${{ needs.build.outputs.version }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ needs.build.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
      - id: push-audit
        uses: docker/build-push-action@v7
        with:
          context: .
          file: deploy/compose/Dockerfile
          target: audit
          platforms: linux/amd64,linux/arm64
          push: true
          tags: ${{ needs.build.outputs.image }}:${{ needs.build.outputs.version }}-audit
          labels: |
            org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
            org.opencontainers.image.revision=${{ github.sha }}
            org.opencontainers.image.version=${{ needs.build.outputs.version }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ needs.build.outputs.image }}
          subject-digest: ${{ steps.push-audit.outputs.digest }}
          push-to-registry: true

  chart:
    needs: [build, image]
    runs-on: ubuntu-24.04
    permissions:
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - uses: docker/login-action@v4 # Helm reads Docker's credentials too
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - id: push
        env:
          IMAGE: ${{ needs.build.outputs.image }}
        run: |
          helm push dist/chart/*.tgz "oci://$IMAGE/charts" 2>&1 | tee pushed.txt
          digest=$(grep -oP '^Digest: \K\S+' pushed.txt)
          echo "digest=$digest" >> "$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ needs.build.outputs.image }}/charts/cqs
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true

  pypi:
    needs: chart
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write # for trusted publishing, which also attests the files
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: dist/python

  site:
    needs: pypi
    runs-on: ubuntu-24.04
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    permissions:
      pages: write
      id-token: write
    steps:
      - id: deploy
        uses: actions/deploy-pages@v5

  release:
    needs: [build, pypi]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/*/*
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IMAGE: ${{ needs.build.outputs.image }}
          VERSION: ${{ needs.build.outputs.version }}
        run: |
          cat > notes.md <<END
          The [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md) lists the changes.
          Read the [guide]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/docs/guides/upgrading.md) before you upgrade.

              pipx install cqs-server==$VERSION
              docker pull $IMAGE:$VERSION
              helm pull oci://$IMAGE/charts/cqs --version $VERSION
          END
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "CQS $VERSION" --notes-file notes.md dist/*/*
