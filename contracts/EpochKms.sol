// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {ERC165Checker} from "@openzeppelin/contracts/utils/introspection/ERC165Checker.sol";
import "./Kms.sol";

/// Answers as DstackKms does since dstack 0.6.4.
contract EpochKms is Kms, Restrictions {
    struct Root {
        bytes ca;
        bytes k256;
        string evidenceUrl;
        bytes32 hash;
    }

    Root[] public rootEpoch;
    string public sevSnpTcbRequirements;
    uint256 private current;
    mapping(uint256 epoch => uint256) private timesPopped;

    event RootEpochRegistered(uint256 indexed epoch, bytes32 hash, bytes ca, bytes k256, string evidenceUrl);

    error NoRootEpochRegistered();
    error AppNotRegistered();
    error AppNotDeployed();

    function allowedOsImagesAtEpoch(uint256 e, bytes32 v) external view returns (bool) {
        return listed[List.Image][row(e)][v];
    }

    function kmsAllowedAggregatedMrsAtEpoch(uint256 e, bytes32 v) external view returns (bool) {
        return listed[List.Measurement][row(e)][v];
    }

    function kmsAllowedDeviceIdsAtEpoch(uint256 e, bytes32 v) external view returns (bool) {
        return listed[List.Device][row(e)][v];
    }

    function addKmsAggregatedMrAtEpochs(uint256 a, uint256 b, bytes32 v) external {
        fill(List.Measurement, a, b, v, true);
    }

    function removeKmsAggregatedMrAtEpochs(uint256 a, uint256 b, bytes32 v) external {
        fill(List.Measurement, a, b, v, false);
    }

    function addOsImageHashAtEpochs(uint256 a, uint256 b, bytes32 v) external { fill(List.Image, a, b, v, true); }
    function removeOsImageHashAtEpochs(uint256 a, uint256 b, bytes32 v) external { fill(List.Image, a, b, v, false); }
    function addKmsDeviceAtEpochs(uint256 a, uint256 b, bytes32 v) external { fill(List.Device, a, b, v, true); }
    function removeKmsDeviceAtEpochs(uint256 a, uint256 b, bytes32 v) external { fill(List.Device, a, b, v, false); }
    function addKmsLaunchTicket(bytes32 v, string calldata) external { set(List.Ticket, 0, v, true); }
    function setRequireKmsLaunchTicket(bool required) external onlyOwner { needsTicket = required; }
    function setSevSnpTcbRequirements(string calldata json) external onlyOwner { sevSnpTcbRequirements = json; }
    function rootEpochCount() external view returns (uint256) { return rootEpoch.length; }

    function registerRootEpoch(bytes memory ca, bytes memory k256, string memory url) external onlyOwner {
        require(ca.length == 91 && k256.length == 33 && !same(url, ""), "Invalid keys or evidence URL");
        bytes32 before;
        if (rootEpoch.length > 0) before = rootEpoch[latest()].hash;
        else if (kmsInfo.k256.length == 0) kmsInfo = Info(k256, ca, "", "");
        else require(same(string(kmsInfo.ca), string(ca)) && same(string(kmsInfo.k256), string(k256)), "Other keys");
        rootEpoch.push(Root(ca, k256, url, keccak256(bytes.concat(before, keccak256(ca), keccak256(k256)))));
        emit RootEpochRegistered(latest(), rootEpoch[latest()].hash, ca, k256, url);
    }

    function activateRootEpoch(uint256 e, bytes32 hash) external onlyOwner {
        require(e == ++current && e <= latest() && rootEpoch[e].hash == hash, "Not the next root epoch");
        kmsInfo = Info(rootEpoch[e].k256, rootEpoch[e].ca, "", "");
    }

    function popRootEpoch(uint256 e, bytes32 hash) external onlyOwner {
        require(e > current && e == latest() && rootEpoch[e].hash == hash, "Not the last pending root epoch");
        rootEpoch.pop();
        timesPopped[e]++;
    }

    function currentRootEpoch() external view returns (uint256, bytes32) {
        if (rootEpoch.length == 0) revert NoRootEpochRegistered();
        return (current, rootEpoch[current].hash);
    }

    function currentAppEpoch(address app) external view returns (uint256) {
        if (!registeredApps[app]) revert AppNotRegistered();
        if (app.code.length == 0) revert AppNotDeployed();
        return ERC165Checker.supportsInterface(app, EPOCH_AUTH) ? EpochApp(app).currentAppEpoch() : 0;
    }

    function isKmsAllowed(Machine calldata m) public view override returns (bool, string memory) {
        if (current == 0 && !needsVariant && !needsTicket) return super.isKmsAllowed(m);
        return verdict("Root epoch requires epoch-aware authorization");
    }

    function isAppAllowed(Machine calldata m) public view override returns (bool, string memory) {
        if (current == 0 && !needsVariant) return super.isAppAllowed(m);
        return verdict("Root epoch requires epoch-aware authorization");
    }

    function authorizeKms(Question calldata q) external view returns (Answer memory a) {
        uint256 e = chosen(q.rootEpoch, current);
        (bool boots, bool serves, bool joins) = (op(q, "kms_bootstrap"), op(q, "kms_serve"), op(q, "kms_import_keys"));
        if (!(boots || serves || joins || op(q, "kms_export_keys"))) a.reason = "Invalid authorization operation";
        else if (joins && lacksTicket(q)) a.reason = "Invalid launch ticket";
        else if (!boots && rootEpoch.length == 0) a.reason = "Root epoch not registered";
        else if (e > latest()) a.reason = "Requested root epoch is not registered";
        else if (serves && e > current) a.reason = "Requested root epoch is not active";
        else if (chosen(q.appEpoch, 0) != 0) a.reason = "Requested app epoch is not active";
        else a.reason = kmsObjection(q.machine, row(e));
        if (same(a.reason, "")) (a.allowed, a.reason) = verdict(variantObjection(q));
        addRoots(a);
    }

    function authorizeApp(Question calldata q) external view returns (Answer memory a) {
        uint256 e = chosen(q.rootEpoch, current);
        if (!op(q, "app_get_key") && !op(q, "app_get_cert")) a.reason = "Invalid authorization operation";
        else if (rootEpoch.length == 0) a.reason = "Root epoch not registered";
        else if (e > current) a.reason = "Requested root epoch is not active";
        else a.reason = appObjection(q.machine, row(e));
        if (same(a.reason, "")) a.reason = variantObjection(q);
        if (same(a.reason, "")) a = askApp(q);
        addRoots(a);
    }

    function askApp(Question calldata q) private view returns (Answer memory a) {
        address app = q.machine.appId;
        if (ERC165Checker.supportsInterface(app, EPOCH_AUTH)) a = EpochApp(app).authorizeApp(q);
        else if (chosen(q.appEpoch, 0) != 0) a.reason = "Requested app epoch is not active";
        else (a.allowed, a.reason) = App(app).isAppAllowed(q.machine);
    }

    function addRoots(Answer memory a) private view {
        (a.gatewayAppId, a.rootEpoch, a.latestRootEpoch) = (gatewayAppId, current, latest());
        if (rootEpoch.length > 0) (a.rootHash, a.latestRootHash) = (rootEpoch[current].hash, rootEpoch[latest()].hash);
    }

    function fill(List list, uint256 first, uint256 last, bytes32 value, bool on) private {
        require(first <= last && last <= latest(), "Invalid root epoch range");
        bytes32 policy = list == List.Image
            ? keccak256("os-image")
            : list == List.Measurement ? keccak256("kms-aggregated-mr") : keccak256("kms-device");
        for (; first <= last; first++) {
            set(list, row(first), value, on);
            emit EpochPolicyChanged(policy, value, first, on);
        }
    }

    function row(uint256 e) private view returns (uint256) { return timesPopped[e] << 128 | e; }
    function latest() private view returns (uint256) { return rootEpoch.length == 0 ? 0 : rootEpoch.length - 1; }
    function op(Question calldata q, bytes memory name) private pure returns (bool) { return q.operation == keccak256(name); }
}
