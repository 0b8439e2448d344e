// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {ERC1967Proxy} from "@openzeppelin/contracts/proxy/ERC1967/ERC1967Proxy.sol";
import "./App.sol";

abstract contract Kms is Lists {
    struct Info {
        bytes k256;
        bytes ca;
        bytes quote;
        bytes eventLog;
    }

    Info public kmsInfo;
    string public gatewayAppId;
    address public appImplementation;
    mapping(address => bool) public registeredApps;

    event AppRegistered(address appId);
    event AppDeployedViaFactory(address indexed appId, address indexed deployer);

    function initialize(address first, address implementation) external {
        setFirstOwner(first);
        appImplementation = implementation;
    }

    function allowedOsImages(bytes32 v) external view returns (bool) { return listed[List.Image][0][v]; }
    function kmsAllowedAggregatedMrs(bytes32 v) external view returns (bool) { return listed[List.Measurement][0][v]; }
    function kmsAllowedDeviceIds(bytes32 v) external view returns (bool) { return listed[List.Device][0][v]; }
    function setGatewayAppId(string calldata id) external onlyOwner { gatewayAppId = id; }
    function setAppImplementation(address implementation) external onlyOwner { appImplementation = implementation; }
    function registerApp(address app) public { registeredApps[app] = true; emit AppRegistered(app); }

    function deployAndRegisterApp(address, bool, bool, bool, bytes32, bytes32) external returns (address) {
        return deploy(msg.data[4:]);
    }

    function deploy(bytes memory arguments) internal returns (address app) {
        require(appImplementation != address(0), "DstackApp implementation not set");
        app = address(new ERC1967Proxy(appImplementation, bytes.concat(App.initialize.selector, arguments)));
        registerApp(app);
        emit AppDeployedViaFactory(app, msg.sender);
    }

    function isKmsAllowed(Machine calldata m) public view virtual returns (bool, string memory) {
        return verdict(kmsObjection(m, 0));
    }

    function isAppAllowed(Machine calldata m) public view virtual returns (bool, string memory) {
        string memory reason = appObjection(m, 0);
        return same(reason, "") ? App(m.appId).isAppAllowed(m) : verdict(reason);
    }

    function kmsObjection(Machine calldata m, uint256 row) internal view returns (string memory) {
        if (!same(m.tcbStatus, "UpToDate")) return "TCB status is not up to date";
        if (!listed[List.Image][row][m.osImageHash]) return "OS image is not allowed";
        if (!listed[List.Measurement][row][m.mrAggregated]) return "Aggregated MR not allowed";
        return listed[List.Device][row][m.deviceId] ? "" : "KMS is not allowed to boot on this device";
    }

    function appObjection(Machine calldata m, uint256 row) internal view returns (string memory) {
        if (!registeredApps[m.appId]) return "App not registered";
        if (!listed[List.Image][row][m.osImageHash]) return "OS image is not allowed";
        return m.appId.code.length > 0 ? "" : "App not deployed or invalid address";
    }
}

/// Answers as DstackKms does before dstack 0.6.4.
contract OldKms is Kms {
    event OsImageHashAdded(bytes32 osImageHash);
    event KmsAggregatedMrAdded(bytes32 mrAggregated);
    event KmsDeviceAdded(bytes32 deviceId);

    function deployAndRegisterApp(address first, bool frozen, bool any, bytes32 device, bytes32 compose) external {
        deploy(abi.encode(first, frozen, false, any, device, compose));
    }

    function setKmsInfo(Info memory info) external onlyOwner { kmsInfo = info; }
    function addOsImageHash(bytes32 v) external { set(List.Image, 0, v, true); emit OsImageHashAdded(v); }
    function removeOsImageHash(bytes32 v) external { set(List.Image, 0, v, false); }
    function addKmsAggregatedMr(bytes32 v) external { set(List.Measurement, 0, v, true); emit KmsAggregatedMrAdded(v); }
    function removeKmsAggregatedMr(bytes32 v) external { set(List.Measurement, 0, v, false); }
    function addKmsDevice(bytes32 v) external { set(List.Device, 0, v, true); emit KmsDeviceAdded(v); }
    function removeKmsDevice(bytes32 v) external { set(List.Device, 0, v, false); }
}
