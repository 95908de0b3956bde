name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/ci.yml

  notes:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
      - name: Take the release notes from CHANGELOG.md
        run: |
          base="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME"
          scripts/release/notes.sh "${GITHUB_REF_NAME#v}" "$base" < CHANGELOG.md > notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md
          if-no-files-found: error

  npm-package:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@v7
      # npm accepts provenance only from the repository that the package names.
      - name: Build the package
        run: |
          npm pkg set repository.type=git "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
          npm pack
      - name: Install the package and run an agent
        run: |
          npm install --global ./gossipd-*.tgz
          cd "$(mktemp -d)"
          test "v$(gossipd version | head -n 1)" = "$GITHUB_REF_NAME"
          gossipd agent -node release -bind 127.0.0.1 -event-handler 'member-join=cat >joined' &
          gossipd wait -members 1 -settled
          gossipd leave
          wait $!
          grep '^release' joined
      - uses: actions/upload-artifact@v7
        with:
          name: packages-npm
          path: gossipd-*.tgz
          if-no-files-found: error

  # Each architecture is built on its own runner, because the build runs Node.js to record a code cache.
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag matches package.json
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      # Debian's mirrors have the source code of the current versions only.
      - run: apt-get update && apt-get install -y libc6 libc6-dev libstdc++6 libgcc-s1 libatomic1
      - run: npm run package
      - run: scripts/package/download-sources.sh dist/release/*.tar.gz
      - run: dpkg --install dist/release/*.deb && gossipd version
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.runner }}
          path: dist/release/gossipd*

  # This is the first job that pushes anything.
  image:
    needs: [gate, notes, npm-package, packages]
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v7
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Build and push the image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$ARCH"
          docker build -t "$image" -f docker/Dockerfile .
          docker run --rm "$image" version
          docker push "$image"

  publish:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
      - uses: actions/download-artifact@v8
        with:
          name: notes
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Create the multi-architecture image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker buildx imagetools create -t "$image" "$image-amd64" "$image-arm64"
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum gossipd* > SHA256SUMS
          prerelease=false
          if [[ $GITHUB_REF_NAME == *-* ]]; then prerelease=true; fi
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag \
            --prerelease="$prerelease" --notes-file notes.md gossipd* SHA256SUMS

  # Existing installations pull this tag, so it moves only once the draft release exists.
  major-tag:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          # The script compares this release with all other tags.
          fetch-depth: 0
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Tag the image with the major version
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          version=${GITHUB_REF_NAME#v}
          major=$(git tag | scripts/release/major-tag.sh "$version")
          if [ -n "$major" ]; then
            docker buildx imagetools create -t "$image:$major" "$image:$version"
          else
            echo "::notice::The major version's tag stays, because $version is a pre-release or a newer release exists."
          fi

  # This job is last, because a version can be published to npm only once. It only stages the package,
  # and a maintainer approves it. Unlike "npm publish", that also works for a package that does not exist
  # yet, with a token that cannot bypass two-factor authentication.
  npm-stage:
    if: vars.PUBLISH_TO_NPM == 'true'
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    container: node:26-bookworm
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages-npm
      - name: Install a version of npm that can stage packages
        run: npm install --global 'npm@^11.15.0'
      - name: Stage the package with provenance
        env:
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
        # The first release needs the token, because only an existing package can have a trusted publisher.
        run: |
          if [ -n "$NPM_TOKEN" ]; then
            registry=$(npm config get registry)
            npm config set "${registry#*:}:_authToken=$NPM_TOKEN"
          fi
          # Users of "latest" must get neither a pre-release nor a downgrade.
          version=${GITHUB_REF_NAME#v}
          if ! latest=$(npm view gossipd dist-tags.latest 2>view.log); then
            # The package does not exist before its first release.
            grep -q E404 view.log || { cat view.log; exit 1; }
          fi
          newest=$(printf '%s\n' "${latest%%-*}" "$version" | sort -V | tail -n 1)
          case $version in
            *-*) tag=next ;;
            "$newest") tag=latest ;;
            *) tag=release-${version%.*} ;;
          esac
          npm stage publish ./gossipd-*.tgz --tag "$tag" --provenance --access public
          echo "::notice::The package is staged. To publish it, run npm stage approve with the ID in this job's log."
