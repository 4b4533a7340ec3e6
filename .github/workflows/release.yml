# Publishes the release of a tag such as v1.2.3. Checked with actionlint; it has not run on GitHub yet.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag is the programs' version
        run: grep -F "kCapstanVersion = \"${GITHUB_REF_NAME#v}\"" base/version.h

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  image:
    needs: ci
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, architecture: amd64}
          - {runner: ubuntu-24.04-arm, architecture: arm64}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build the image, and run three nodes in it
        run: |
          docker build -f deploy/docker/Dockerfile -t capstan .
          docker run --rm --interactive --entrypoint env capstan -i PATH=/usr/bin bash -s 7001 7002 7003 7004 7005 7006 \
            <redis-tests/installed/three_nodes.sh
      - name: Push it
        env:
          GH_TOKEN: ${{ github.token }}
          ARCHITECTURE: ${{ matrix.architecture }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$ARCHITECTURE
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker tag capstan "$image"
          docker push "$image"

  publish:
    needs: image
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: artifacts
      - name: Collect the files
        # The packages of both Debian releases have the same name.
        run: |
          mkdir files
          for release in 12 13; do
            for package in artifacts/capstan-debian-"$release"-*/*.deb; do
              mv "$package" "files/$(basename "$package" .deb)_debian$release.deb"
            done
          done
          mv artifacts/capstan-debian-12-*/*.tar* files
          cd files
          sha256sum capstan* >SHA256SUMS
      - name: Publish the image for both architectures, and the files
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          changes=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Capstan ${GITHUB_REF_NAME#v}" \
            --notes "The image is \`$image\`. Before you upgrade, read the [changelog]($changes)." files/*
